package read_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/counter"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/hoard"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestSnapshot_ByEvents_KeepPrunes takes snapshots every five events and manually. The latest ones,
// the base and tagged ones are kept. They can be listed in both orders and by tag, restored, and,
// except for the base, deleted.
func TestSnapshot_ByEvents_KeepPrunes(t *testing.T) {
	k := table.Kind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: 5, Keep: 3}
	table.OnEachKind(t, savepoint.Options{}, k, func(t *testing.T, s *savepoint.Store[table.State]) {
		table.Note(t, s, "g", 12)
		assert.Equal(t, []uint64{0, 5, 10}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})))
		info, err := s.Snapshot(t.Context(), "g", savepoint.Tag("keep me"), savepoint.Because("a test"))
		require.NoError(t, err)
		assert.EqualValues(t, 12, info.Seq)
		assert.Equal(t, "a test", info.Reason)
		table.Note(t, s, "g", 30)
		// the base and the tagged one are kept in addition
		assert.Equal(t, []uint64{0, 12, 32, 37, 42}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})))
		assert.Equal(t, []uint64{42, 37}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{Newest: true, Limit: 2})))
		tagged := table.Infos(t, s, "g", savepoint.SnapshotRange{Tag: "keep me"})
		require.Len(t, tagged, 1)
		assert.Equal(t, info, tagged[0])

		st, err := s.At(t.Context(), "g", savepoint.AtSnapshot(12))
		require.NoError(t, err)
		assert.Equal(t, "11 by ", st.Value.Note)
		_, err = s.At(t.Context(), "g", savepoint.AtSnapshot(13))
		require.ErrorIs(t, err, savepoint.ErrNoPoint)
		_, err = s.DeleteSnapshot(t.Context(), "g", 0)
		require.ErrorContains(t, err, "base of the log")
		found, err := s.DeleteSnapshot(t.Context(), "g", 12)
		require.NoError(t, err)
		assert.True(t, found)
		found, err = s.DeleteSnapshot(t.Context(), "g", 12)
		require.NoError(t, err)
		assert.False(t, found)
		found, err = s.DeleteSnapshot(t.Context(), "g", 42)
		require.NoError(t, err)
		assert.True(t, found, "the latest one may be deleted like the others")
		assert.Equal(t, []uint64{0, 32, 37}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})))
		rep, err := s.Verify(t.Context(), "g")
		require.NoError(t, err)
		assert.True(t, rep.OK())
	})
}

// TestSnapshot_Interval_CountsFromTheLastStored checks that the interval between time-based
// snapshots continues across a restart.
func TestSnapshot_Interval_CountsFromTheLastStored(t *testing.T) {
	c := dbtest.NewClock()
	k := table.Kind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: -1, Every: time.Minute, OnClose: savepoint.Off}
	path := dbtest.Engines["file"](t)
	db, err := savepoint.Open(path, &savepoint.Options{Now: c.Now})
	require.NoError(t, err)
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	table.Note(t, s, "g", 2)
	c.Turn(40 * time.Second)
	table.Note(t, s, "g", 1)
	assert.Equal(t, []uint64{0}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})))
	require.NoError(t, db.Close())

	db = dbtest.Open(t, path, &savepoint.Options{Now: c.Now})
	s, err = savepoint.Register(db, k)
	require.NoError(t, err)
	c.Turn(10 * time.Second)
	table.Note(t, s, "g", 1)
	assert.Equal(t, []uint64{0}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})))
	c.Turn(10 * time.Second)
	table.Note(t, s, "g", 1)
	assert.Equal(t, []uint64{0, 5}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})))
	c.Turn(59 * time.Second)
	table.Note(t, s, "g", 1)
	assert.Equal(t, []uint64{0, 5}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})))
}

// TestSnapshot_PhaseErrorPredicateAgeClose takes snapshots on a phase change, on a mark, by
// predicate and at Close. Pruning by age never removes the latest snapshot or the base.
func TestSnapshot_PhaseErrorPredicateAgeClose(t *testing.T) {
	c := dbtest.NewClock()
	k := table.Kind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: -1, Every: -1, OnPhase: savepoint.On, OnError: savepoint.On, Keep: -1, MaxAge: time.Hour}
	k.SnapshotWhen = func(t *table.State) bool { return t.Note == "now by " }
	path := dbtest.Engines["file"](t)
	db, err := savepoint.Open(path, &savepoint.Options{Now: c.Now})
	require.NoError(t, err)
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	ctx := t.Context()
	table.Begin(t, s, "g", 2) // the first write stores the base, and changes the phase
	assert.Equal(t, []uint64{0, 1}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})))
	_, err = s.Append(ctx, "g", table.Moved{To: "scoring"})
	require.NoError(t, err)
	assert.Equal(t, []uint64{0, 1, 4}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})))
	_, err = s.Mark(ctx, "g", 2, errors.New("a card was lost"))
	require.NoError(t, err)
	assert.Equal(t, []uint64{0, 1, 4, 5}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})))
	_, err = s.Append(ctx, "g", &table.Noted{Text: "now"})
	require.NoError(t, err)
	_, err = s.Append(ctx, "g", &table.Noted{Text: "later"})
	require.NoError(t, err)
	assert.Equal(t, []uint64{0, 1, 4, 5, 6}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})))
	c.Turn(2 * time.Hour)
	_, err = s.Append(ctx, "g", &table.Noted{Text: "now"})
	require.NoError(t, err)
	assert.Equal(t, []uint64{0, 8}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})), "the old ones are pruned, but not the latest one and not the base")
	_, err = s.Append(ctx, "g", &table.Noted{Text: "last"})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	db = dbtest.Open(t, path, nil)
	s, err = savepoint.Register(db, k)
	require.NoError(t, err)
	list := table.Infos(t, s, "g", savepoint.SnapshotRange{Newest: true, Limit: 1})
	assert.EqualValues(t, 9, list[0].Seq, "the snapshot that Close took")
	assert.Equal(t, "close", list[0].Reason)
	before, err := s.At(ctx, "g", savepoint.BeforeError())
	require.NoError(t, err)
	assert.EqualValues(t, 1, before.Seq)
}

// TestSnapshot_Switches tries all combinations of each switch in the kind's policy and in the
// options. The kind's setting wins, and the options apply if it is unset.
func TestSnapshot_Switches(t *testing.T) {
	positions := []savepoint.Switch{0, savepoint.On, savepoint.Off}
	for name, c := range map[string]struct {
		set     func(*savepoint.SnapshotPolicy, savepoint.Switch)
		initial bool   // the default if neither is set
		seq     uint64 // of the snapshot that is stored if the switch is on
	}{
		"OnPhase": {func(p *savepoint.SnapshotPolicy, s savepoint.Switch) { p.OnPhase = s }, false, 2},
		"OnError": {func(p *savepoint.SnapshotPolicy, s savepoint.Switch) { p.OnError = s }, false, 3},
		"OnClose": {func(p *savepoint.SnapshotPolicy, s savepoint.Switch) { p.OnClose = s }, true, 4},
	} {
		for _, ofKind := range positions {
			for _, ofOptions := range positions {
				k := table.Kind()
				k.Snapshot = savepoint.SnapshotPolicy{Events: -1, Every: -1}
				o := savepoint.Options{Snapshot: savepoint.SnapshotPolicy{}}
				if name != "OnClose" {
					k.Snapshot.OnClose = savepoint.Off
				}
				c.set(&k.Snapshot, ofKind)
				c.set(&o.Snapshot, ofOptions)
				want := c.initial
				for _, s := range []savepoint.Switch{ofOptions, ofKind} {
					if s != 0 {
						want = s == savepoint.On
					}
				}
				path := dbtest.Engines["file"](t)
				db, err := savepoint.Open(path, &o)
				require.NoError(t, err)
				s, err := savepoint.Register(db, k)
				require.NoError(t, err)
				table.Note(t, s, "g", 1)
				_, err = s.Append(t.Context(), "g", table.Moved{To: "turn"})
				require.NoError(t, err)
				_, err = s.Mark(t.Context(), "g", 1, errors.New("a card was lost"))
				require.NoError(t, err)
				table.Note(t, s, "g", 1)
				require.NoError(t, db.Close())
				db, err = savepoint.Open(path, nil)
				require.NoError(t, err)
				s, err = savepoint.Register(db, k)
				require.NoError(t, err)
				assert.Equal(t, want, slices.Contains(table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})), c.seq), "%s: kind %d, options %d", name, ofKind, ofOptions)
				require.NoError(t, db.Close())
			}
		}
	}
}

// TestSnapshot_OnPhase_OnError_EachOne leaves and reenters a phase in one write, and marks one
// record twice. Each must take a snapshot.
func TestSnapshot_OnPhase_OnError_EachOne(t *testing.T) {
	k := table.Kind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: -1, Every: -1, OnPhase: savepoint.On, OnError: savepoint.On, OnClose: savepoint.Off}
	table.OnEachKind(t, savepoint.Options{}, k, func(t *testing.T, s *savepoint.Store[table.State]) {
		table.Begin(t, s, "g", 1)
		_, err := s.Update(t.Context(), "g", func(m *savepoint.Machine[table.State]) error {
			return m.Append(table.Moved{To: "scoring"}, table.Moved{To: "waiting"}, table.Moved{To: "turn"})
		})
		require.NoError(t, err)
		for range 2 {
			_, err = s.Mark(t.Context(), "g", 2, errors.New("a card was lost"))
			require.NoError(t, err)
		}
		table.Note(t, s, "g", 1)
		assert.Equal(t, []uint64{0, 1, 5, 6, 7}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})))
	})
}

// TestSnapshot_Interval_ClockSetBack sets the clock back a year. Interval snapshots continue under
// each strategy that takes them, and Go's writes under SnapshotOnly are stored.
func TestSnapshot_Interval_ClockSetBack(t *testing.T) {
	for _, st := range []savepoint.Strategy{savepoint.Hybrid, savepoint.Versioned} {
		c := dbtest.NewClock()
		k := table.KindOf(st)
		k.Snapshot = savepoint.SnapshotPolicy{Events: -1, Every: time.Minute, OnClose: savepoint.Off, Keep: -1}
		table.OnEachKind(t, savepoint.Options{Now: c.Now}, k, func(t *testing.T, s *savepoint.Store[table.State]) {
			table.Note(t, s, "g", 1)
			c.Turn(-365 * 24 * time.Hour)
			for range 4 {
				table.Note(t, s, "g", 1)
				c.Turn(40 * time.Second)
			}
			assert.Equal(t, []uint64{0, 2, 4}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})))
			c.Turn(-30 * time.Second) // less than the interval: nothing changes
			table.Note(t, s, "g", 1)
			assert.Len(t, table.Infos(t, s, "g", savepoint.SnapshotRange{}), 3)
		})
	}
}

// TestSnapshot_ManyMoreThanTen takes 120 snapshots of one machine. Passing the default of
// SnapshotPolicy.Keep, which is 10, must not block a write.
func TestSnapshot_ManyMoreThanTen(t *testing.T) {
	k := table.Kind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: 1, Keep: -1}
	table.OnEachKind(t, savepoint.Options{}, k, func(t *testing.T, s *savepoint.Store[table.State]) {
		table.Note(t, s, "g", 120)
		assert.Len(t, table.Infos(t, s, "g", savepoint.SnapshotRange{}), 121)
		for _, info := range table.Infos(t, s, "g", savepoint.SnapshotRange{})[1:] {
			st, err := s.At(t.Context(), "g", savepoint.AtSnapshot(info.Seq))
			require.NoError(t, err)
			assert.Equal(t, fmt.Sprintf("%d by ", info.Seq-1), st.Value.Note)
		}
	})
}

// TestSnapshot_TagKeepsFromPruningAfterReopening tags the first snapshot after Open, and checks
// that pruning sees the tag and keeps the snapshot.
func TestSnapshot_TagKeepsFromPruningAfterReopening(t *testing.T) {
	path := t.TempDir() + "/game.db"
	k := table.Kind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: -1, Every: -1, Keep: 1, OnClose: savepoint.Off}
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	table.Note(t, s, "g", 1)
	require.NoError(t, db.Close())
	db = dbtest.Open(t, path, nil)
	s, err = savepoint.Register(db, k)
	require.NoError(t, err)
	_, err = s.Snapshot(t.Context(), "g", savepoint.Tag("kept"))
	require.NoError(t, err)
	for range 3 {
		table.Note(t, s, "g", 1)
		_, err = s.Snapshot(t.Context(), "g")
		require.NoError(t, err)
	}
	assert.Equal(t, []uint64{1}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{Tag: "kept"})))
	assert.Equal(t, []uint64{0, 1, 4}, table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{})))
}

// TestSnapshot_MaxAge_ClockJumps moves the clock by a year. Snapshots are pruned earlier or later,
// but every read returns the same.
func TestSnapshot_MaxAge_ClockJumps(t *testing.T) {
	k := table.Kind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: 2, Every: -1, MaxAge: time.Hour}
	for _, jump := range []time.Duration{365 * 24 * time.Hour, -365 * 24 * time.Hour} {
		c := dbtest.NewClock()
		table.OnEachKind(t, savepoint.Options{Now: c.Now, Cache: savepoint.CacheOptions{Off: true}}, k, func(t *testing.T, s *savepoint.Store[table.State]) {
			for range 3 {
				table.Note(t, s, "g", 5)
				c.Turn(jump)
				table.Note(t, s, "g", 5)
				c.Turn(-jump)
			}
			for seq := range uint64(30) {
				st, err := s.At(t.Context(), "g", savepoint.AtSeq(seq+1))
				require.NoError(t, err)
				assert.Equal(t, fmt.Sprint(seq%5, " by "), st.Value.Note)
			}
			assert.True(t, table.Infos(t, s, "g", savepoint.SnapshotRange{})[0].Base)
			dbtest.Verified(t, s, "g")
		})
	}
}

// TestSnapshot_RefusedWritesDoNotDisturbPruning checks that rejected writes among queued ones do
// not change how many snapshots are kept.
func TestSnapshot_RefusedWritesDoNotDisturbPruning(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, savepoint.SnapshotPolicy{Events: 1, Every: -1, Keep: 2, OnClose: savepoint.Off}))
		defer db.Close()
		gate := make(chan struct{})
		f.Inject(faulty.Gate(gate))
		for i := range 12 {
			s.Go(ctx, "g", tally.Added{N: int64(i)})
			_, err := s.Append(ctx, "g", tally.Added{N: tally.FailsInApply})
			require.Error(t, err)
		}
		close(gate)
		require.NoError(t, db.Flush(ctx))
		var got []uint64
		for info, err := range s.Snapshots(ctx, "g", savepoint.SnapshotRange{}) {
			require.NoError(t, err)
			got = append(got, info.Seq)
		}
		assert.Equal(t, []uint64{0, 11, 12}, got)
	})
}

// TestSnapshot_SameRecordAgain_KeepsTheTags checks that the tags of several snapshots at one record
// accumulate.
func TestSnapshot_SameRecordAgain_KeepsTheTags(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		defer db.Close()
		_, err := s.Append(ctx, "g", tally.Added{N: 1})
		require.NoError(t, err)
		_, err = s.Snapshot(ctx, "g", savepoint.Tag("release"))
		require.NoError(t, err)
		info, err := s.Snapshot(ctx, "g", savepoint.Tag("other"))
		require.NoError(t, err)
		assert.ElementsMatch(t, []string{"release", "other"}, info.Tags)
		_, err = s.Snapshot(ctx, "g")
		require.NoError(t, err)
		n := 0
		for range s.Snapshots(ctx, "g", savepoint.SnapshotRange{Tag: "release"}) {
			n++
		}
		assert.Equal(t, 1, n)
	})
}

// TestStore_DeleteSnapshot_Damaged checks that a machine passes Verify again once its corrupt
// snapshot is deleted.
func TestStore_DeleteSnapshot_Damaged(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New(faulty.KeepOpen())
		k := tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy)
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, k)
		for range 3 {
			_, err := s.Append(ctx, "g", tally.Added{N: 1})
			require.NoError(t, err)
			_, err = s.Snapshot(ctx, "g")
			require.NoError(t, err)
		}
		require.NoError(t, db.Close())
		f.Inject(faulty.ChangeItems(func(m string, it *engine.Item) bool {
			if it.Part == engine.PartSnapshot && it.Seq == 2 {
				it.Bytes, it.Err = nil, &engine.Damage{Machine: m, Part: "snapshot", Seq: 2, Why: faulty.ErrDisk}
			}
			return false
		}))
		db, s = tally.OpenFaulty(t, f, savepoint.Options{}, k)
		defer db.Close()
		found, err := s.DeleteSnapshot(ctx, "g", 2)
		require.NoError(t, err)
		assert.True(t, found)
		_, err = s.Verify(ctx, "g")
		require.NoError(t, err)
	})
}

// TestSnapshot_Spread checks that a long game keeps snapshots throughout its log, even across a
// restart, unless the number to keep is set explicitly.
func TestSnapshot_Spread(t *testing.T) {
	newest := []uint64{3100, 3200, 3300, 3400, 3500, 3600, 3700, 3800, 3900, 4000}
	for name, c := range map[string]struct {
		options, kind int
		older         []uint64
	}{"default": {0, 0, []uint64{0, 1100, 2100}}, "options": {10, 0, []uint64{0}}, "kind": {0, 10, []uint64{0}}} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "default")
			path := filepath.Join(t.TempDir(), "games.db")
			var kept []uint64
			for _, moves := range []int{2500, 1500} {
				db := dbtest.Open(t, path, &savepoint.Options{Snapshot: savepoint.SnapshotPolicy{Keep: c.options}})
				s, err := savepoint.Register(db, savepoint.Kind[counter.State]{Name: "counter", Events: savepoint.Events[counter.State]{"counted": counter.Counted{}}, Unrecorded: true,
					Snapshot: savepoint.SnapshotPolicy{Keep: c.kind}})
				require.NoError(t, err)
				for range moves {
					s.Go(t.Context(), "g", counter.Counted{By: 1})
				}
				kept = nil
				for info, err := range s.Snapshots(t.Context(), "g", savepoint.SnapshotRange{}) {
					require.NoError(t, err)
					kept = append(kept, info.Seq)
				}
				then, err := s.At(t.Context(), "g", savepoint.AtSeq(1234))
				require.NoError(t, err)
				assert.EqualValues(t, 1234, then.Value.N)
				require.NoError(t, db.Close())
			}
			assert.Equal(t, append(c.older, newest...), kept)
		})
	}
}

// The index of snapshots is read from the engine, and must not miss one that is still queued.
func TestSnapshot_DeleteOneThatIsQueued(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		e := faulty.New(faulty.KeepOpen(), faulty.SlowCommits(time.Second))
		dbtest.WithKind(t, "kept", savepoint.Options{Engine: e}, hoard.Kind(), func(s hoard.With) { hoard.WriteSecret(t, s, 1) })
		dbtest.WithKind(t, "kept", savepoint.Options{Engine: e}, hoard.Kind2(), func(s hoard.With2) {
			s.Go(ctx, "a", hoard.Dug2{N: 1}) // It migrates the machine, with a snapshot of record 2.
			found, err := s.DeleteSnapshot(ctx, "a", 2)
			require.NoError(t, err)
			assert.True(t, found)
		})
	})
}
