//go:build slow

package cli_test

import (
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
)

// ledger runs query -field, and returns a line such as "a 3 Coins 1>2" for each change, and "a 3 ?"
// for each problem.
func ledger(t *testing.T, options []cli.Option, path, field string, flags ...string) (code int, lines []string, output string) {
	t.Helper()
	var out, errs strings.Builder
	args := append([]string{"query", path, "-json", "-n", "0", "-field", field}, flags...)
	code = cli.Run(t.Context(), args, nil, &out, &errs, options...)
	var records []struct {
		ID, Problem string
		Seq         int
		Changes     []struct {
			Path     string
			Old, New json.RawMessage
		}
	}
	if out.Len() > 0 {
		require.NoError(t, json.Unmarshal([]byte(out.String()), &records))
	}
	for _, r := range records {
		if r.Problem != "" {
			lines = append(lines, fmt.Sprint(r.ID, " ", r.Seq, " ?"))
		}
		for _, c := range r.Changes {
			lines = append(lines, fmt.Sprintf("%s %d %s %s>%s", r.ID, r.Seq, c.Path, string(c.Old), string(c.New)))
		}
	}
	return code, lines, out.String() + errs.String()
}

// wholeLedger is like ledger, for a command that must succeed.
func wholeLedger(t *testing.T, options []cli.Option, path, field string, flags ...string) []string {
	t.Helper()
	code, lines, output := ledger(t, options, path, field, flags...)
	require.Zero(t, code, output)
	return lines
}

func recordedIf[S any](on bool, k savepoint.Kind[S]) savepoint.Kind[S] {
	k.Recorded, k.Unrecorded = on, !on
	return k
}

func TestQueryField_History(t *testing.T) {
	long.SkipOnWindows(t, "the admin socket")
	for _, mode := range []string{"unrecorded", "recorded", "erasable"} {
		t.Run(mode, func(t *testing.T) {
			long.Sample(t, mode == "recorded")
			ctx, path := t.Context(), filepath.Join(t.TempDir(), "p.db")
			kind, o := recordedIf(mode != "unrecorded", purses), savepoint.Options{}
			if mode == "erasable" {
				kind.Erasable, o.KeyStore = true, keystore.Dir(t.TempDir())
			}
			stock, typed := []cli.Option{cli.Options(&o)}, []cli.Option{cli.Options(&o), cli.Kind(kind)}
			serving := o
			serving.Admin = true
			db := must(savepoint.Open(path, &serving))
			defer db.Close()
			s := must(savepoint.Register(db, kind))
			for coins := range 3 {
				must(s.Append(ctx, "a", paid{Coins: coins + 1}, savepoint.By("ann")))
				must(s.Append(ctx, "b", paid{Coins: 10}))
				must(s.Append(ctx, "b", rolled{}))
			}
			must(s.Compact(ctx, "b", savepoint.AtSeq(2)))
			must(s.Recover(ctx, "a", savepoint.RecoverOptions{To: savepoint.AtSeq(1), TakeBack: true}))
			must(s.Mark(ctx, "a", 1, assert.AnError))
			must(s.Append(ctx, "a", paid{Coins: 4}))
			must(s.Delete(ctx, "b"))
			must(s.Save(ctx, "c", purse{Coins: 50}))
			must(s.Append(ctx, "c", paid{Coins: -5}, savepoint.By("ann")))

			want := []string{
				"a 1 Coins 0>1", "a 2 Coins 1>3", "b 3 Coins 10>20", "a 3 Coins 3>6", "b 5 Coins 20>30",
				"a 4 Coins 6>1", "a 6 Coins 1>5", "b 7 Coins 30>", "c 1 Coins >50", "c 2 Coins 50>45",
			}
			check := func(options []cli.Option) {
				t.Helper()
				query := func(flags ...string) []string { return wholeLedger(t, options, path, "Coins", flags...) }
				assert.Equal(t, want, query())
				assert.Equal(t, want[:3], query("-n", "3"))
				newest := query("-newest")
				slices.Reverse(newest)
				assert.Equal(t, want, newest)
				assert.Equal(t, []string{want[0], want[1], want[3], want[9]}, query("-actor", "ann", "-kind", "purse"))
				assert.Empty(t, query("-event", "rolled"))
				assert.Contains(t, loggedLines(t, options, "query", path, "-field", "Coins"), "b 5 paid Coins: 20 → 30")

				code, _, output := ledger(t, options, path, "coins")
				assert.Equal(t, 3, code)
				assert.Contains(t, output, "the state has Born, Coins, Rolls")
			}
			check(stock) // through the server
			require.NoError(t, db.Close())
			check(typed)
			if kind.Recorded {
				check(stock)
				return
			}
			code, lines, output := ledger(t, stock, path, "Coins", "-n", "2")
			assert.NotZero(t, code)
			assert.Equal(t, []string{"a 1 ?", "a 2 ?"}, lines)
			assert.Regexp(t, `(?s)must rebuild the states before and after record 1 of purse "a".*cli\.Kind`, output)

			code, _, output = ledger(t, typed, path, "Coins", "-archived")
			assert.Equal(t, 2, code)
			assert.Contains(t, output, "compact -undo")
		})
	}
}

// TestQueryField_Paths checks that a part of a recorded state gives the changes of the entire state.
func TestQueryField_Paths(t *testing.T) {
	play := func(kind savepoint.Kind[savepoint.Doc]) string {
		path := filepath.Join(t.TempDir(), "d.db")
		within(t, path, kind, func(s *savepoint.Store[savepoint.Doc]) {
			for _, v := range []any{
				1, map[string]any{"x": 1, "y": []any{1, 2}}, map[string]any{"x": 1, "y": []any{1, 3, 4}},
				map[string]any{"x#1": 2}, map[string]any{"x#1": 3, "y": nil}, map[int64]any{1: "one"},
				map[int64]any{1: "uno"}, []any{5, map[string]any{"x": 6}}, []any{5}, []byte{1, 2, 3}, []byte{1, 9, 3}, nil,
			} {
				must(s.Append(t.Context(), "a", putValue{v}))
			}
		})
		return path
	}
	kind := savepoint.Kind[savepoint.Doc]{
		Name:       "doc",
		Events:     savepoint.Events[savepoint.Doc]{"put": putValue{}},
		Unrecorded: true,
		New:        func() savepoint.Doc { return savepoint.Doc{"other": 1} },
	}
	replayed, recorded := play(kind), play(recordedIf(true, kind))
	for _, field := range []string{"(state)", "v", ".v", "v.x", `v["x"]`, "v.y", "v.y[1]", "v.y[2]", "v.y[0-1]", "v[1]", "v[1].x"} {
		want := wholeLedger(t, []cli.Option{cli.Kind(kind)}, replayed, field)
		require.NotEmpty(t, want, field)
		assert.Equal(t, want, wholeLedger(t, nil, recorded, field), field)
	}
}

type putValue struct{ V any }

func (e putValue) Apply(d *savepoint.Doc, _ savepoint.Meta) error { (*d)["v"] = e.V; return nil }

// TestQueryField_Migrated has moves that two versions have recorded, and another kind.
func TestQueryField_Migrated(t *testing.T) {
	path, next := filepath.Join(t.TempDir(), "t.db"), recordedIf(true, chests)
	within(t, path, recordedIf(true, tins), func(s *savepoint.Store[tin]) {
		must(s.Append(t.Context(), "a", got{1}))
		must(s.Append(t.Context(), "a", got{2}))
	})
	within(t, path, recordedIf(true, rubbers), func(s *savepoint.Store[rubber]) { must(s.Append(t.Context(), "r", trickWon{})) })
	within(t, path, next, func(s *savepoint.Store[chest]) {
		must(s.Append(t.Context(), "a", earned{10}))
		must(s.Append(t.Context(), "a", earned{20}))
	})
	typed := []cli.Option{cli.Kind(next)}
	code, lines, output := ledger(t, typed, path, "Gold")
	assert.Zero(t, code, output)
	assert.Regexp(t, `^a 1 Gold 0>1;a 2 Gold 1>3;a \d Gold 3>13;a \d Gold 13>33$`, strings.Join(lines, ";"))

	_, _, output = ledger(t, typed, path, "Gold", "-n", "2", "-newest", "-event", "got")
	assert.Equal(t, 2, strings.Count(output, `"event":"got"`), "as without -field: %s", output)
	code, _, _ = ledger(t, typed, path, "Coins")
	assert.Equal(t, 3, code, "no migrated state has it")
	assert.Equal(t, []string{"a 1 Coins 0>1", "a 2 Coins 1>3"}, wholeLedger(t, nil, path, "Coins", "-event", "got"))
}

// TestQueryField_Lost checks that recorded moves around a gap or a corrupt delta are either right
// or reported, and that the ledger resumes at the next snapshot.
func TestQueryField_Lost(t *testing.T) {
	kind := recordedIf(true, purses)
	corruptDelta := func(it *engine.Item) {
		if it.Seq == 12 && it.Part != engine.PartSnapshot {
			var env record.Envelope
			require.NoError(t, env.Parse(it.Bytes, nil))
			env.Delta[0]++
			it.Bytes = env.Append(nil)
		}
	}
	for name, c := range map[string]struct {
		gaps record.Gaps
		edit func(*engine.Item)
	}{
		"gap":   {record.Gaps{{From: 12, To: 20}}, func(*engine.Item) {}},
		"delta": {nil, corruptDelta},
	} {
		path, _ := salvagedAs(t, kind, c.gaps, []uint64{30}, c.edit)
		within(t, path, kind, func(s *savepoint.Store[purse]) { // The file learns the kind's events.
			must(s.Append(t.Context(), "b", rolled{}))
		})
		var want []string
		for seq := 2; seq <= 150; seq += 2 {
			if seq < 12 || seq > 30 {
				want = append(want, fmt.Sprintf("a %d Coins %d>%d", seq, 3*(seq/2-1), 3*(seq/2)))
			} else if !c.gaps.Has(uint64(seq)) {
				want = append(want, fmt.Sprintf("a %d ?", seq))
			}
		}
		for _, options := range [][]cli.Option{nil, {cli.Kind(kind)}} {
			code, lines, output := ledger(t, options, path, "Coins", "-event", "paid")
			assert.Equal(t, 1, code, name)
			require.Equal(t, want, lines, "%s: %.600s", name, output)
			assert.NotContains(t, output, "Go types", name)
		}
	}
}

// TestQueryField_Malformed has a delta with a valid checksum whose result is truncated.
func TestQueryField_Malformed(t *testing.T) {
	path, _ := salvagedAs(t, recordedIf(true, purses), nil, nil, func(it *engine.Item) {
		if it.Seq == 150 && it.Part != engine.PartSnapshot {
			var env record.Envelope
			require.NoError(t, env.Parse(it.Bytes, nil))
			env.SetRecorded(nil, []byte("\x83\xa5Coins\xcd\x01"))
			it.Bytes = env.Append(nil)
		}
	})
	code, lines, _ := ledger(t, nil, path, "Coins", "-newest", "-n", "2")
	assert.Equal(t, 1, code)
	assert.Equal(t, []string{"a 150 ?", "a 148 Coins 219>222"}, lines)
}

// TestQueryField_AddedField reads moves that were recorded before the state had a field.
func TestQueryField_AddedField(t *testing.T) {
	path := filepath.Join(t.TempDir(), "p.db")
	within(t, path, recordedIf(true, tins), func(s *savepoint.Store[tin]) {
		must(s.Append(t.Context(), "a", got{1}))
		must(s.Append(t.Context(), "a", got{2}))
	})
	kind := recordedIf(true, purses)
	kind.Events = savepoint.Events[purse]{"got": paid{}, "rolled": rolled{}}
	kind.New = nil
	within(t, path, kind, func(s *savepoint.Store[purse]) { must(s.Append(t.Context(), "a", paid{Coins: 4})) })
	typed := []cli.Option{cli.Kind(kind)}
	assert.Equal(t, []string{"a 1 Coins 0>1", "a 2 Coins 1>3", "a 3 Coins 3>7"}, wholeLedger(t, typed, path, "(state)"))
	assert.Empty(t, wholeLedger(t, typed, path, "Born"), "no move has changed it")
}

// TestQueryField_DecodesOnlyTheValue counts allocations. Decoding a state needs one for each roll.
func TestQueryField_DecodesOnlyTheValue(t *testing.T) {
	long.Sweep(t)
	const games, moves, rolls = 3, 500, 1000
	path, kind := filepath.Join(t.TempDir(), "p.db"), recordedIf(true, purses)
	kind.New = func() purse { return purse{Rolls: slices.Repeat([]int{999}, rolls)} }
	within(t, path, kind, func(s *savepoint.Store[purse]) {
		for i := range games * moves {
			s.Go(t.Context(), fmt.Sprint(i%games), paid{Coins: 1})
		}
	})
	for _, flags := range []string{"-field Coins", "-field Coins -newest", "-field Rolls", "-field Rolls[7]"} {
		args := append([]string{"query", path, "-n", "0", "-json"}, strings.Fields(flags)...)
		allocations := testing.AllocsPerRun(1, func() {
			require.Zero(t, cli.Run(t.Context(), args, nil, io.Discard, io.Discard, cli.Kind(kind)))
		})
		assert.Less(t, allocations/(games*moves), rolls/10.0, flags)
	}
	lines := wholeLedger(t, nil, path, "Coins")
	require.Len(t, lines, games*moves)
	for i, line := range lines {
		require.Equal(t, fmt.Sprintf("%d %d Coins %d>%d", i%games, i/games+1, i/games, i/games+1), line)
	}
}
