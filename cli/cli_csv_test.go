//go:build slow

package cli_test

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

type (
	siege struct {
		Wave   int
		Over   bool
		Guards []guard
		Loot   map[string]int
		Boss   *guard
		Extra  any
	}
	guard struct {
		Name string
		Gold int64
	}
	guardCame  struct{ Guard guard }
	siegeEnded struct{ Wave int }
)

func (e guardCame) Apply(s *siege, _ savepoint.Meta) error {
	s.Guards = append(s.Guards, e.Guard)
	return nil
}

func (e siegeEnded) Apply(s *siege, _ savepoint.Meta) error {
	s.Wave, s.Over, s.Loot = e.Wave, true, map[string]int{"a, b": e.Wave}
	return nil
}

var sieges = savepoint.Kind[siege]{Name: "siege", Unrecorded: true, Final: []string{"over"},
	Snapshot: savepoint.SnapshotPolicy{OnClose: savepoint.Off},
	Events:   savepoint.Events[siege]{"came": guardCame{}, "ended": siegeEnded{}},
	Phase:    func(s *siege) string { return map[bool]string{false: "play", true: "over"}[s.Over] }}

// runCSV runs a command, and returns each row with its cells joined by bars.
func runCSV(t *testing.T, options []cli.Option, args ...string) (code int, rows []string, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	code = cli.Run(t.Context(), args, strings.NewReader(""), &out, &errs, options...)
	text, hasMark := strings.CutPrefix(out.String(), "\ufeff")
	require.True(t, hasMark || text == "", text)
	for _, row := range must(csv.NewReader(strings.NewReader(text)).ReadAll()) {
		rows = append(rows, strings.Join(row, "|"))
	}
	return code, rows, errs.String()
}

func TestCSV(t *testing.T) {
	t.Parallel()
	long.SkipOnWindows(t, "the admin socket")
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "s.db")
	o := savepoint.Options{Archive: archive.Dir(t.TempDir())}
	untyped := []cli.Option{cli.Options(new(o))}
	typed := []cli.Option{cli.Options(new(o)), cli.Kind(sieges)}
	o.Admin = true
	db := must(savepoint.Open(path, &o))
	defer db.Close()
	s := must(savepoint.Register(db, sieges))
	must(s.Append(ctx, "=archived", guardCame{guard{" =1+1", -5}}, savepoint.By("@ann")))
	must(s.Append(ctx, "=archived", siegeEnded{3}))
	must(s.Compact(ctx, "=archived", savepoint.Latest()))
	must(s.Append(ctx, "done", guardCame{guard{"Zoë \"Z\",\nII", 1 << 60}}))
	must(s.Append(ctx, "done", guardCame{guard{"bo", 0}}))
	must(s.Append(ctx, "done", siegeEnded{9}))
	must(s.Append(ctx, "gone", siegeEnded{1}))
	must(s.Delete(ctx, "gone"))
	for range 101 {
		must(s.Append(ctx, "long", guardCame{guard{"cy", 7}}, savepoint.By("cy")))
	}
	must(s.Append(ctx, "long", siegeEnded{2}))
	must(s.Delete(ctx, "long"))
	must(s.Append(ctx, "playing", guardCame{guard{"di", 7}}))

	check := func(t *testing.T, options []cli.Option, replays bool) {
		table := func(args ...string) []string {
			t.Helper()
			code, rows, stderr := runCSV(t, options, args...)
			require.Zero(t, code, stderr)
			return rows
		}
		assert.Equal(t, []string{
			`id|state.Wave|state.Guards[0].Name|state.Guards[0].Gold|state.Guards[1]|state.Loot["a, b"]|state.Boss.Name|state.Guards[7].Gold`,
			`'=archived|3|' =1+1|-5||3||`,
			"done|9|Zoë \"Z\",\nII|'1152921504606846976|" + `{"Gold":0,"Name":"bo"}|9||`,
		}, table("ls", path, "siege", "-phase", "over", "-csv", "-columns", `id, state.Wave,state.Guards[0].Name,state.Guards[0].Gold`,
			"-columns", `state.Guards[1],state.Loot["a, b"],state.Boss.Name,state.Guards[7].Gold`))
		assert.Equal(t, []string{"deleted|state.Wave", "true|"}, table("ls", path, "siege", "-deleted", "-prefix", "g", "-columns", "deleted,state.Wave"))
		assert.Regexp(t, `^siege\|playing\|1\|play(\|\d{4}-\d\d-\d\d \d\d:\d\d:\d\d){2}$`, table("ls", path, "-csv", "-recent", "1")[1])

		assert.Equal(t, []string{"id|data.Wave", "'=archived|3", "done|9", "gone|1", "long|2"}, table("query", path, "-archived", "-event", "ended", "-columns", "id,data.Wave"))
		assert.Equal(t, []string{"actor|data.Guard.Name|data.Wave", "'@ann|' =1+1|", "||3"}, table("query", path, "-archived", "-n", "2", "-columns", "actor,data.Guard.Name,data.Wave"))
		assert.Len(t, table("query", path, "-actor", "cy", "-csv"), 1+101, "no default limit")
		assert.Len(t, table("query", path, "-actor", "cy", "-csv", "-n", "100"), 1+100)
		assert.Equal(t, []string{"kind|id|seq|time|event|actor|data"}, table("query", path, "-actor", "nobody", "-csv"))

		code, rows, stderr := runCSV(t, options, "ls", path, "siege", "-columns", "id,state.Guards[0].Gold")
		if !replays {
			assert.Equal(t, 3, code)
			assert.Len(t, rows, 3)
			assert.Contains(t, stderr, "no row for siege/playing")
			assert.Contains(t, stderr, "cli.Main")
			return
		}
		assert.Zero(t, code, stderr)
		assert.Equal(t, "playing|7", rows[3])
		assert.Equal(t, []string{"id|path|old|new", "done|Wave|0|9", "gone|Wave|0|1", "long|Wave|0|2"}, table("query", path, "-event", "ended", "-field", "Wave", "-columns", "id,path,old,new"))
	}
	t.Run("running", func(t *testing.T) { check(t, nil, true) })
	require.NoError(t, db.Close())
	t.Run("closed with types", func(t *testing.T) { check(t, typed, true) })
	t.Run("closed without types", func(t *testing.T) { check(t, untyped, false) })

	for args, want := range map[string]string{
		"ls siege -columns state.Waev":                     "state has Boss, Extra, Guards, Loot, Over, Wave",
		"ls siege -columns state.Guards.Name":              "state.Guards is a list",
		"ls siege -columns state.Boss.name":                "state.Boss has Gold, Name",
		"ls siege -columns state.Wave.X":                   "state.Wave has no fields",
		"ls siege -columns Wave":                           "paths such as state.Field",
		"ls siege -columns id,":                            "malformed",
		"ls siege -columns id=1":                           "commas",
		"ls -columns state.Wave":                           "requires a kind",
		"ls -csv -json":                                    "either",
		"query -columns data.Over":                         "data has Guard, Wave",
		"query -event came -columns data.Wave":             "data has Guard",
		"query -kind siege -event ended -columns time,old": "no column old",
	} {
		code, rows, stderr := runCSV(t, typed, commandOn(args, path)...)
		assert.Equal(t, 2, code, args)
		assert.Empty(t, rows, args)
		assert.Contains(t, stderr, want, args)
	}
	// The types cannot rule these out.
	for _, column := range []string{"state.Extra.Typo", "state.Loot.Typo"} {
		code, _, stderr := runCSV(t, typed, "ls", path, "siege", "-columns", column)
		assert.Equal(t, 3, code)
		assert.Contains(t, stderr, "no row has the column "+column)
	}
}

// TestCSV_Unreadable checks that a missing row is never silent.
func TestCSV_Unreadable(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s.db")
	within(t, path, sieges, func(s *savepoint.Store[siege]) {
		for _, id := range []string{"a", "b", "c"} {
			must(s.Append(t.Context(), id, guardCame{guard{Name: "guard of " + id}}))
		}
	})
	file := must(os.ReadFile(path))
	require.Contains(t, string(file), "guard of b")
	require.NoError(t, os.WriteFile(path, bytes.ReplaceAll(file, []byte("guard of b"), []byte("guard of x")), 0o600))
	for _, args := range []string{"ls siege -columns id,state.Wave", "query -columns id,data.Guard.Gold", "query -archived -columns id,data.Guard.Gold"} {
		code, rows, stderr := runCSV(t, []cli.Option{cli.Kind(sieges)}, commandOn(args, path)...)
		assert.Equal(t, 1, code, args)
		assert.Equal(t, []string{"a|0", "c|0"}, rows[1:], args)
		assert.Contains(t, stderr, `"b"`, args)
	}
}

// TestCSV_Renamed checks that a field is one column under both of its names.
func TestCSV_Renamed(t *testing.T) {
	t.Parallel()
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "s.db")
	within(t, path, saversOf[inGems](), func(s *savepoint.Store[saver[inGems]]) {
		must(s.Append(ctx, "a", visited[inGems]{inGems{5}}))
	})
	within(t, path, saversOf[inCoins](), func(s *savepoint.Store[saver[inCoins]]) {
		must(s.Append(ctx, "b", visited[inCoins]{inCoins{Coins: 6, Debt: 1}}))
	})
	for _, options := range [][]cli.Option{nil, {cli.Kind(saversOf[inCoins]())}} {
		for _, args := range []string{"ls saver -columns state.Banks[0].%s,state.Cash.Debt", "query -columns data.Money.%s,data.Money.Debt"} {
			for _, name := range []string{"Coins", "Gems"} {
				code, rows, stderr := runCSV(t, options, commandOn(fmt.Sprintf(args, name), path)...)
				require.Zero(t, code, stderr)
				assert.Equal(t, []string{"5|", "6|1"}, rows[1:], args)
				assert.Contains(t, stderr, "Debt is empty in 1 row")
			}
		}
	}
}

// TestCSV_NewRelease checks the columns of a release that has not written to the kind yet.
func TestCSV_NewRelease(t *testing.T) {
	t.Parallel()
	long.SkipOnWindows(t, "the admin socket")
	path := filepath.Join(t.TempDir(), "s.db")
	within(t, path, saversOf[inGems](), func(s *savepoint.Store[saver[inGems]]) {
		must(s.Append(t.Context(), "a", visited[inGems]{inGems{5}}))
	})
	check := func(options ...cli.Option) {
		for _, args := range []string{"ls saver -columns state.Cash.Coins", "query -columns data.Money.Coins"} {
			code, rows, stderr := runCSV(t, options, commandOn(args, path)...)
			require.Zero(t, code, stderr)
			assert.Equal(t, []string{"5"}, rows[1:], args)
		}
	}
	check(cli.Kind(saversOf[inCoins]()))
	db := must(savepoint.Open(path, &savepoint.Options{Admin: true}))
	defer db.Close()
	must(savepoint.Register(db, saversOf[inCoins]()))
	check()
}

func TestCSV_Keep(t *testing.T) {
	t.Parallel()
	type camp struct {
		Guards []*guard
		Leader *guard
	}
	path := filepath.Join(t.TempDir(), "s.db")
	db := must(savepoint.Open(path, nil))
	s := must(keep.Register(db, keep.Kind[camp]{Name: "camp"}))
	ann := &guard{"ann", 1}
	game := &camp{[]*guard{ann}, ann}
	must(s.Save(t.Context(), "a", game))
	ann.Gold = -2
	must(s.Save(t.Context(), "a", game))
	require.NoError(t, db.Close())

	code, rows, stderr := runCSV(t, nil, "ls", path, "camp", "-columns", "state.Leader.Gold,state.Guards[0].Name,state.Guards[1].Name")
	require.Zero(t, code, stderr)
	assert.Equal(t, []string{"-2|ann|"}, rows[1:])
	code, _, stderr = runCSV(t, nil, "ls", path, "camp", "-columns", "state.Leader.Gld")
	assert.Equal(t, 2, code)
	assert.Contains(t, stderr, "state.Leader has Gold, Name")
	code, rows, stderr = runCSV(t, nil, "query", path, "-field", "Leader.Gold", "-columns", "seq,old,new")
	require.Zero(t, code, stderr)
	assert.Equal(t, []string{"1||1", "2|1|-2"}, rows[1:])
}

// commandOn splits a command line, and inserts the file after the command's name.
func commandOn(line, path string) []string {
	words := strings.Fields(line)
	return append([]string{words[0], path}, words[1:]...)
}

type (
	looted[T any] struct{ Loot T }
	bribed[T any] struct{ Loot T }
)

func (looted[T]) Apply(*struct{ N int }, savepoint.Meta) error { return nil }
func (bribed[T]) Apply(*struct{ N int }, savepoint.Meta) error { return nil }

// TestCSV_AliasOfOneEvent checks that an alias applies only to the event that declares it.
func TestCSV_AliasOfOneEvent(t *testing.T) {
	t.Parallel()
	type (
		state   = struct{ N int }
		gold    struct{ Gold int }
		renamed struct {
			Coins int `msgpack:"Coins,alias:Gold"`
		}
	)
	path := filepath.Join(t.TempDir(), "s.db")
	kind := savepoint.Kind[state]{Name: "raid", Recorded: true, Events: savepoint.Events[state]{"looted": looted[gold]{}, "bribed": bribed[gold]{}}}
	within(t, path, kind, func(s *savepoint.Store[state]) {
		must(s.Append(t.Context(), "a", looted[gold]{gold{1}}))
	})
	kind.Events = savepoint.Events[state]{"looted": looted[renamed]{}, "bribed": bribed[gold]{}}
	within(t, path, kind, func(s *savepoint.Store[state]) {
		must(s.Append(t.Context(), "a", looted[renamed]{renamed{2}}))
		must(s.Append(t.Context(), "a", bribed[gold]{gold{3}}))
	})
	code, rows, stderr := runCSV(t, nil, "query", path, "-columns", "event,data.Loot.Coins")
	require.Zero(t, code, stderr)
	assert.Equal(t, []string{"looted|1", "looted|2", "bribed|"}, rows[1:])
}
