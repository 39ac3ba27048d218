//go:build slow

package cli_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestArchived_Notes checks that a command mentions archived records if it omits some, and only then.
func TestArchived_Notes(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "games.db")
	anHourAgo := func() time.Time { return time.Now().Add(-time.Hour) }
	s := openClubs(t, path, clubs, savepoint.Options{Archive: archive.Dir(t.TempDir()), Now: anHourAgo})
	enroll(t, s, "c", "ann", "bob", "eve", "kim")
	must(s.Snapshot(t.Context(), "c", savepoint.Tag("kept")))
	enroll(t, s, "c", "lee", "max", "ned")
	enroll(t, s, "d", "ann")
	totals := clubs
	totals.Name, totals.Strategy = "total", savepoint.SnapshotOnly
	must(must(savepoint.Register(s.DB(), totals)).Save(t.Context(), "t", club{}))
	must(s.Fork(t.Context(), "c", savepoint.Latest(), "fork"))
	enroll(t, s, "d", "bob", "eve")

	omits := map[string]bool{
		"query":                  true,
		"query -kind club":       true,
		"query -kind total":      false,
		"query -archived":        false,
		"tail":                   true,
		"tail -n 2":              false,
		"stats":                  true,
		"stats c":                true,
		"stats d":                false,
		"stats fork":             false,
		"verify":                 true,
		"verify c":               true,
		"verify d":               false,
		"log c":                  true,
		"log c -after 5":         false,
		"log c -newest":          true,
		"log c -newest -n 2":     false,
		"log c -newest -n 3":     true,
		"log c -since 3h":        true,
		"log c -since 1m":        false,
		"export c":               true,
		"export d":               false,
		"show c":                 false,
		"show c -diff 4":         true,
		"show c -diff 5":         false,
		"redact c 7 -actor -yes": true,
		"redact d 1 -actor -yes": false,
	}
	check := func(archived bool) {
		for line, want := range omits {
			words := strings.Fields(line)
			args := append([]string{words[0], path}, words[1:]...)
			_, errs := printed(t, "", args...)
			assert.Equal(t, archived && want, strings.Contains(errs, "archived"), "%s: %s", line, errs)
			if words[0] == "export" || words[0] == "tail" || words[0] == "show" {
				continue
			}
			out, errs := printed(t, "", append(args, "-json")...)
			assert.True(t, json.Valid([]byte(out)), "%s: %s", line, out)
			assert.Equal(t, archived && want, strings.Contains(errs, "archived"), "%s -json: %s", line, errs)
		}
	}
	check(false)
	must(s.Compact(t.Context(), "c", savepoint.AtSeq(5)))
	check(true)
}

// TestArchived_NoteInALargeDatabase has more machines before the archived one than the note examines.
func TestArchived_NoteInALargeDatabase(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "games.db")
	s := openClubs(t, path, clubs, savepoint.Options{Archive: archive.Dir(t.TempDir())})
	var acks []*savepoint.Ack
	for i := range 2100 {
		acks = append(acks, s.Go(t.Context(), fmt.Sprint(i), enrolled{"ann"}))
	}
	for _, ack := range acks {
		_, err := ack.Wait(t.Context())
		require.NoError(t, err)
	}
	enroll(t, s, "z", "leaver")
	must(s.Compact(t.Context(), "z", savepoint.Latest()))
	_, errs := printed(t, "", "query", path, "-actor", "id-leaver")
	assert.Contains(t, errs, "were not searched: use -archived")
}

// TestArchived_NoGuessAfterAFullPass has more logs that start at a snapshot than a quick command examines.
func TestArchived_NoGuessAfterAFullPass(t *testing.T) {
	long.Sweep(t)
	t.Parallel()
	path := filepath.Join(t.TempDir(), "games.db")
	s := openClubs(t, path, clubs, savepoint.Options{Archive: archive.Dir(t.TempDir())})
	enroll(t, s, "z", "ann")
	for i := range 210 {
		must(s.Fork(t.Context(), "z", savepoint.Latest(), fmt.Sprint(i)))
	}
	for _, command := range []string{"verify", "stats"} {
		_, errs := printed(t, "", command, path)
		assert.NotContains(t, errs, "archived")
	}
	must(s.Compact(t.Context(), "z", savepoint.Latest()))
	_, errs := printed(t, "", "verify", path)
	assert.Contains(t, errs, "archived records were not replayed")
}
