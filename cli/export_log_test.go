//go:build slow

package cli_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// salvaged returns a file whose purse "a" has 150 records except for those in gaps, as a salvage
// leaves it, and the purse's state. Only the first state and the listed records have a snapshot.
func salvaged(t *testing.T, gaps record.Gaps, snapshots []uint64) (path string, want purse) {
	return salvagedAs(t, purses, gaps, snapshots, func(*engine.Item) {})
}

// salvagedAs is like salvaged for a variant of the kind, and lets edit change what is stored.
func salvagedAs(t *testing.T, kind savepoint.Kind[purse], gaps record.Gaps, snapshots []uint64, edit func(*engine.Item)) (path string, want purse) {
	const last = 150
	ctx, dir, key := t.Context(), t.TempDir(), record.MachineKey("purse", "a")
	var items []engine.Item
	var stored engine.Head
	within(t, filepath.Join(dir, "whole.db"), kind, func(s *savepoint.Store[purse]) {
		for seq := uint64(1); seq <= last; seq++ {
			must(s.Append(ctx, "a", []savepoint.Event[purse]{paid{Coins: 3}, rolled{}}[seq%2]))
			if slices.Contains(snapshots, seq) {
				must(s.Snapshot(ctx, "a"))
			}
		}
		want = must(s.Load(ctx, "a")).Value
		all := engine.LoadRange{Snapshot: engine.EverySnapshot, SnapshotTo: engine.All, Events: true, To: engine.All}
		stored = must(bridge.Of(s.DB()).Engine().Load(ctx, key, all, func(it engine.Item) error {
			it.Bytes = slices.Clone(it.Bytes)
			edit(&it)
			items = append(items, it)
			return nil
		}))
	})
	var head record.Head
	require.NoError(t, head.Parse(stored.Bytes, key))
	head.Gaps = gaps
	end := engine.Write{Seq: last}
	var writes []engine.Write
	for _, it := range items {
		switch {
		case it.Part != engine.PartSnapshot && !gaps.Has(it.Seq):
			writes = append(writes, engine.Write{Seq: it.Seq, Events: []engine.Event{{Bytes: it.Bytes}}})
		case it.Part == engine.PartSnapshot && (it.Seq == 0 || slices.Contains(snapshots, it.Seq)):
			end.Snapshots = append(end.Snapshots, engine.Snapshot{Seq: it.Seq, Bytes: it.Bytes})
		}
	}
	path = filepath.Join(dir, "salvaged.db")
	within(t, path, kind, func(s *savepoint.Store[purse]) {
		var before engine.Write
		for n, w := range append(writes, end) {
			w.Machine, w.Schema, w.Head = key, head.Version, head.Append(nil, key)
			w.Expect, w.Was, w.Token = before.Seq, before.Token, [16]byte{1, byte(n)}
			if n == len(writes) {
				w.Token = stored.Token // It belongs to the head.
			}
			var out [1]engine.Result
			require.NoError(t, bridge.Of(s.DB()).Engine().Commit(ctx, []engine.Step{{Writes: []engine.Write{w}}}, out[:]))
			require.NoError(t, out[0].Err)
			before = w
		}
	})
	return path, want
}

// TestExport_Gaps exports and imports logs that lack records at the start, in the middle or at the
// end, and then does the same with the imported file.
func TestExport_Gaps(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		gaps      record.Gaps
		snapshots []uint64
	}{
		"start":              {record.Gaps{{From: 1, To: 20}}, []uint64{70}},
		"start, to snapshot": {record.Gaps{{From: 1, To: 20}}, []uint64{20}},
		"middle":             {record.Gaps{{From: 11, To: 20}}, []uint64{5, 15, 30}},
		"middle, last state": {record.Gaps{{From: 11, To: 20}}, []uint64{150}},
		"end":                {record.Gaps{{From: 140, To: 150}}, []uint64{150}},
		"all":                {record.Gaps{{From: 1, To: 150}}, []uint64{150}},
		"several":            {record.Gaps{{From: 1, To: 5}, {From: 9, To: 12}, {From: 30, To: 40}}, []uint64{29, 41}},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "several" || name == "all")
			path, want := salvaged(t, c.gaps, c.snapshots)
			for round := range 2 {
				code, lines, errs := withPurses(t, "", "export", path)
				require.Zero(t, code, errs)
				for _, gap := range c.gaps {
					assert.Contains(t, errs, fmt.Sprintf("purse/a: records %d to ", gap.From))
				}
				for seq := uint64(1); seq <= 150; seq++ {
					if !c.gaps.Has(seq) {
						require.Contains(t, lines, fmt.Sprintf(`"seq":%d,"pos"`, seq))
					}
				}
				path = filepath.Join(t.TempDir(), "new.db")
				for range 2 { // the second import finds that all records exist
					code, _, errs = withPurses(t, lines, "import", path)
					require.Zero(t, code, "round %d: %s", round, errs)
				}
				within(t, path, purses, func(s *savepoint.Store[purse]) {
					have := must(s.Load(t.Context(), "a"))
					assert.Equal(t, want, have.Value)
					assert.EqualValues(t, 150, have.Seq)
				})
				code, out, errs := withPurses(t, "", "verify", path)
				assert.Zero(t, code, out+errs)
			}
		})
	}
}

// TestExport_GapWithoutState checks that export and import fail if no state follows a gap.
func TestExport_GapWithoutState(t *testing.T) {
	t.Parallel()
	gaps := []record.Gap{{From: 1, To: 10}, {From: 21, To: 30}, {From: 141, To: 150}}
	for _, gap := range long.Pick(gaps[1:2], gaps) {
		path, _ := salvaged(t, record.Gaps{gap}, nil)
		code, lines, errs := withPurses(t, "", "export", path)
		assert.Equal(t, 1, code)
		assert.Contains(t, errs, "purse/a: the export lacks its latest state")
		assert.True(t, strings.HasSuffix(lines, `"export_lost":10}`+"\n"))
		code, _, errs = withPurses(t, lines, "import", filepath.Join(t.TempDir(), "new.db"))
		assert.Equal(t, 3, code)
		assert.Contains(t, errs, "lacks 10 records")
	}
}

// Only a compaction removes records. Other logs that begin after record 1 never had the earlier ones.
func TestExport_NotesOnlyRemovedRecords(t *testing.T) {
	t.Parallel()
	const removed = "no longer in the database"
	for name, c := range map[string]struct {
		strategy savepoint.Strategy
		compact  bool
		replace  bool // the snapshot that the compaction has stored
	}{
		"no history": {strategy: savepoint.SnapshotOnly},
		"forked":     {},
		"compacted":  {compact: true},
		"replaced":   {compact: true, replace: true},
	} {
		t.Run(name, func(t *testing.T) {
			path, kind := filepath.Join(t.TempDir(), "games.db"), purses
			kind.Strategy = c.strategy
			within(t, path, kind, func(s *savepoint.Store[purse]) {
				for range 3 {
					must(s.Save(t.Context(), "a", purse{}))
				}
				if c.compact {
					must(s.Compact(t.Context(), "a", savepoint.Latest()))
				}
				if c.replace {
					must(s.Snapshot(t.Context(), "a"))
				}
				must(s.Fork(t.Context(), "a", savepoint.Latest(), "b"))
			})
			_, _, said := withPurses(t, "", "export", path)
			assert.Equal(t, c.compact, strings.Contains(said, "of 1 machine are "+removed), said)
			assert.Equal(t, c.compact, strings.Contains(said, removed), said)
			_, _, said = withPurses(t, "", "log", path, "a")
			assert.Equal(t, c.compact, strings.Contains(said, removed), said)
			_, _, said = withPurses(t, "", "log", path, "b")
			assert.NotContains(t, said, removed)
		})
	}
}
