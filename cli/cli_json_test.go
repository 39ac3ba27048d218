//go:build slow

package cli_test

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestJSON runs every command that supports -json, and checks that it prints only JSON: a single
// value, or one value per line.
func TestJSON(t *testing.T) {
	long.SkipOnWindows(t, "vacuums")
	t.Chdir(t.TempDir())
	require.NoError(t, os.Mkdir("backups", 0o700))
	synctest.Test(t, func(t *testing.T) { // Close waits only 5 seconds for the backup.
		o := savepoint.Options{}
		o.Backup.Target = backup.Dir("backups/rooms.db") // The commands then need no setting for it.
		db, err := savepoint.Open("rooms.db", &o)
		require.NoError(t, err)
		rooms, err := savepoint.Register(db, document.Kind("room"))
		require.NoError(t, err)
		require.Eventually(t, func() bool { return db.Stats().Continuous.Copies > 0 }, time.Minute, time.Millisecond)
		for _, id := range strings.Split("abcefghijk", "") {
			for range 3 {
				_, err = rooms.Append(t.Context(), id, document.Transition{Action: "deal", To: "turn", Update: map[string]any{"price": 2.5}}, savepoint.By("ann"))
				require.NoError(t, err)
			}
		}
		require.NoError(t, db.Close())
	})
	b, err := os.ReadFile("rooms.db")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile("copy.db", b, 0o600))
	require.NoError(t, os.WriteFile("lines.jsonl", []byte(`{"id":"x","event":"update"}`), 0o600))

	list := regexp.MustCompile(`^\[`)
	tests := []struct {
		args string
		list bool
	}{
		{"info rooms.db", false}, {"ls rooms.db", true}, {"ls rooms.db -recent 1", true}, {"ls rooms.db -phase none", true}, {"show rooms.db a", false},
		{"show rooms.db a -diff 1", false}, {"log rooms.db a", true}, {"query rooms.db", true}, {"tail rooms.db", false}, {"stats rooms.db", true},
		{"check rooms.db", false}, {"scrub rooms.db", true}, {"verify rooms.db", true}, {"backup rooms.db new.db", false},
		{"learn rooms.db", false}, {"check rooms.db -rules rules.json", true},
		{"restore early.db -from backups/rooms.db", false}, {"backups ls rooms.db -from backups", true}, {"backups validate rooms.db -from backups", false},
		{"backups prune rooms.db -from backups -yes", false}, {"import lines.db lines.jsonl", false}, {"adopt copy.db -yes", false},
		{"recover rooms.db a -to 2 -yes", false}, {"recover rooms.db", false}, {"fork rooms.db a d", false}, {"compact rooms.db a -to 1", false}, {"migrate rooms.db -dry-run", true},
		{"redact rooms.db b 1 -actor -yes", false}, {"purge rooms.db b -yes", false}, {"vacuum rooms.db", false}, {"salvage rooms.db whole.db", false},
		{"set rooms.db c phase=over -yes", false}, {"expiry rooms.db -days 1", true},
		{"keys ls rooms.db", true}, {"keys rotate rooms.db -keys keys.txt -yes", true}, {"bench . -time 1ms", false}, {"version -json", false},
	}
	tested := map[string]bool{"rehearse": true} // It needs a kind: see requireGates.
	for _, c := range tests {
		args := strings.Fields(c.args)
		tested[args[0]], tested[args[0]+" "+args[1]] = true, true
		code, out, errs := run(t, append(args, "-json")...)
		assert.Zero(t, code, "%s: %s", c.args, errs)
		assert.Equal(t, c.list, list.MatchString(out), "%s is a list: %.100s", c.args, out)
		values := 0
		for d := json.NewDecoder(strings.NewReader(out)); ; values++ {
			var v any
			if err := d.Decode(&v); errors.Is(err, io.EOF) {
				break
			} else if !assert.NoError(t, err, "%s: %s", c.args, out) {
				break
			}
		}
		if c.args != "tail rooms.db" {
			assert.Equal(t, 1, values, c.args)
		}
	}
	_, help, _ := run(t, "help")
	for _, v := range regexp.MustCompile(`(?m)^  ([a-z]+(?: [a-z]+)?)  `).FindAllStringSubmatch(help, -1) {
		_, text, _ := run(t, append([]string{"help"}, strings.Fields(v[1])...)...)
		if strings.Contains(text, "  -json ") {
			assert.True(t, tested[v[1]], v[1])
		}
	}
}
