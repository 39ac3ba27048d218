package savepoint_test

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
	"github.com/liap-tui/savepoint/engine/memory"
)

// TestSnapshot_ByEvents_KeepPrunes takes snapshots every five events and manually. The latest ones,
// the base and tagged ones are kept. They can be listed in both orders and by tag, restored, and,
// except for the base, deleted.
func TestSnapshot_ByEvents_KeepPrunes(t *testing.T) {
	k := tableKind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: 5, Keep: 3}
	onEachKind(t, savepoint.Options{}, k, func(t *testing.T, s *savepoint.Store[table]) {
		note(t, s, "g", 12)
		assert.Equal(t, []uint64{0, 5, 10}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})))
		info, err := s.Snapshot(t.Context(), "g", savepoint.Tag("keep me"), savepoint.Because("a test"))
		require.NoError(t, err)
		assert.EqualValues(t, 12, info.Seq)
		assert.Equal(t, "a test", info.Reason)
		note(t, s, "g", 30)
		// the base and the tagged one are kept in addition
		assert.Equal(t, []uint64{0, 12, 32, 37, 42}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})))
		assert.Equal(t, []uint64{42, 37}, seqs(infos(t, s, "g", savepoint.SnapshotRange{Newest: true, Limit: 2})))
		tagged := infos(t, s, "g", savepoint.SnapshotRange{Tag: "keep me"})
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
		assert.Equal(t, []uint64{0, 32, 37}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})))
		rep, err := s.Verify(t.Context(), "g")
		require.NoError(t, err)
		assert.True(t, rep.OK())
	})
}

// TestSnapshot_Interval_CountsFromTheLastStored checks that the interval between time-based
// snapshots continues across a restart.
func TestSnapshot_Interval_CountsFromTheLastStored(t *testing.T) {
	c := newClock()
	k := tableKind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: -1, Every: time.Minute, OnClose: savepoint.Off}
	path := engines["file"](t)
	db, err := savepoint.Open(path, &savepoint.Options{Now: c.Now})
	require.NoError(t, err)
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	note(t, s, "g", 2)
	c.turn(40 * time.Second)
	note(t, s, "g", 1)
	assert.Equal(t, []uint64{0}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})))
	require.NoError(t, db.Close())

	db = open(t, path, &savepoint.Options{Now: c.Now})
	s, err = savepoint.Register(db, k)
	require.NoError(t, err)
	c.turn(10 * time.Second)
	note(t, s, "g", 1)
	assert.Equal(t, []uint64{0}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})))
	c.turn(10 * time.Second)
	note(t, s, "g", 1)
	assert.Equal(t, []uint64{0, 5}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})))
	c.turn(59 * time.Second)
	note(t, s, "g", 1)
	assert.Equal(t, []uint64{0, 5}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})))
}

// TestSnapshot_PhaseErrorPredicateAgeClose takes snapshots on a phase change, on a mark, by
// predicate and at Close. Pruning by age never removes the latest snapshot or the base.
func TestSnapshot_PhaseErrorPredicateAgeClose(t *testing.T) {
	c := newClock()
	k := tableKind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: -1, Every: -1, OnPhase: savepoint.On, OnError: savepoint.On, Keep: -1, MaxAge: time.Hour}
	k.SnapshotWhen = func(t *table) bool { return t.Note == "now by " }
	path := engines["file"](t)
	db, err := savepoint.Open(path, &savepoint.Options{Now: c.Now})
	require.NoError(t, err)
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	ctx := t.Context()
	begin(t, s, "g", 2) // the first write stores the base, and changes the phase
	assert.Equal(t, []uint64{0, 1}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})))
	_, err = s.Append(ctx, "g", moved{"scoring"})
	require.NoError(t, err)
	assert.Equal(t, []uint64{0, 1, 4}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})))
	_, err = s.Mark(ctx, "g", 2, errors.New("a card was lost"))
	require.NoError(t, err)
	assert.Equal(t, []uint64{0, 1, 4, 5}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})))
	_, err = s.Append(ctx, "g", &noted{Text: "now"})
	require.NoError(t, err)
	_, err = s.Append(ctx, "g", &noted{Text: "later"})
	require.NoError(t, err)
	assert.Equal(t, []uint64{0, 1, 4, 5, 6}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})))
	c.turn(2 * time.Hour)
	_, err = s.Append(ctx, "g", &noted{Text: "now"})
	require.NoError(t, err)
	assert.Equal(t, []uint64{0, 8}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})), "the old ones are pruned, but not the latest one and not the base")
	_, err = s.Append(ctx, "g", &noted{Text: "last"})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	db = open(t, path, nil)
	s, err = savepoint.Register(db, k)
	require.NoError(t, err)
	list := infos(t, s, "g", savepoint.SnapshotRange{Newest: true, Limit: 1})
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
				k := tableKind()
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
				path := engines["file"](t)
				db, err := savepoint.Open(path, &o)
				require.NoError(t, err)
				s, err := savepoint.Register(db, k)
				require.NoError(t, err)
				note(t, s, "g", 1)
				_, err = s.Append(t.Context(), "g", moved{"turn"})
				require.NoError(t, err)
				_, err = s.Mark(t.Context(), "g", 1, errors.New("a card was lost"))
				require.NoError(t, err)
				note(t, s, "g", 1)
				require.NoError(t, db.Close())
				db, err = savepoint.Open(path, nil)
				require.NoError(t, err)
				s, err = savepoint.Register(db, k)
				require.NoError(t, err)
				assert.Equal(t, want, slices.Contains(seqs(infos(t, s, "g", savepoint.SnapshotRange{})), c.seq), "%s: kind %d, options %d", name, ofKind, ofOptions)
				require.NoError(t, db.Close())
			}
		}
	}
}

// TestSnapshot_OnPhase_OnError_EachOne leaves and reenters a phase in one write, and marks one
// record twice. Each must take a snapshot.
func TestSnapshot_OnPhase_OnError_EachOne(t *testing.T) {
	k := tableKind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: -1, Every: -1, OnPhase: savepoint.On, OnError: savepoint.On, OnClose: savepoint.Off}
	onEachKind(t, savepoint.Options{}, k, func(t *testing.T, s *savepoint.Store[table]) {
		begin(t, s, "g", 1)
		_, err := s.Update(t.Context(), "g", func(m *savepoint.Machine[table]) error {
			return m.Append(moved{"scoring"}, moved{"waiting"}, moved{"turn"})
		})
		require.NoError(t, err)
		for range 2 {
			_, err = s.Mark(t.Context(), "g", 2, errors.New("a card was lost"))
			require.NoError(t, err)
		}
		note(t, s, "g", 1)
		assert.Equal(t, []uint64{0, 1, 5, 6, 7}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})))
	})
}

// TestSnapshot_Interval_ClockSetBack sets the clock back a year. Interval snapshots continue under
// each strategy that takes them, and Go's writes under SnapshotOnly are stored.
func TestSnapshot_Interval_ClockSetBack(t *testing.T) {
	for _, st := range []savepoint.Strategy{savepoint.Hybrid, savepoint.Versioned} {
		c := newClock()
		k := kindOf(st)
		k.Snapshot = savepoint.SnapshotPolicy{Events: -1, Every: time.Minute, OnClose: savepoint.Off, Keep: -1}
		onEachKind(t, savepoint.Options{Now: c.Now}, k, func(t *testing.T, s *savepoint.Store[table]) {
			note(t, s, "g", 1)
			c.turn(-365 * 24 * time.Hour)
			for range 4 {
				note(t, s, "g", 1)
				c.turn(40 * time.Second)
			}
			assert.Equal(t, []uint64{0, 2, 4}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})))
			c.turn(-30 * time.Second) // less than the interval: nothing changes
			note(t, s, "g", 1)
			assert.Len(t, infos(t, s, "g", savepoint.SnapshotRange{}), 3)
		})
	}
}

// TestSnapshot_ManyMoreThanTen takes 120 snapshots of one machine. In the Python original, the
// eleventh hung forever.
func TestSnapshot_ManyMoreThanTen(t *testing.T) {
	k := tableKind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: 1, Keep: -1}
	onEachKind(t, savepoint.Options{}, k, func(t *testing.T, s *savepoint.Store[table]) {
		note(t, s, "g", 120)
		assert.Len(t, infos(t, s, "g", savepoint.SnapshotRange{}), 121)
		for _, info := range infos(t, s, "g", savepoint.SnapshotRange{})[1:] {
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
	k := tableKind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: -1, Every: -1, Keep: 1, OnClose: savepoint.Off}
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	note(t, s, "g", 1)
	require.NoError(t, db.Close())
	db = open(t, path, nil)
	s, err = savepoint.Register(db, k)
	require.NoError(t, err)
	_, err = s.Snapshot(t.Context(), "g", savepoint.Tag("kept"))
	require.NoError(t, err)
	for range 3 {
		note(t, s, "g", 1)
		_, err = s.Snapshot(t.Context(), "g")
		require.NoError(t, err)
	}
	assert.Equal(t, []uint64{1}, seqs(infos(t, s, "g", savepoint.SnapshotRange{Tag: "kept"})))
	assert.Equal(t, []uint64{0, 1, 4}, seqs(infos(t, s, "g", savepoint.SnapshotRange{})))
}

// TestSnapshot_MaxAge_ClockJumps moves the clock by a year. Snapshots are pruned earlier or later,
// but every read returns the same.
func TestSnapshot_MaxAge_ClockJumps(t *testing.T) {
	k := tableKind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: 2, Every: -1, MaxAge: time.Hour}
	for _, jump := range []time.Duration{365 * 24 * time.Hour, -365 * 24 * time.Hour} {
		c := newClock()
		onEachKind(t, savepoint.Options{Now: c.Now, Cache: savepoint.CacheOptions{Off: true}}, k, func(t *testing.T, s *savepoint.Store[table]) {
			for range 3 {
				note(t, s, "g", 5)
				c.turn(jump)
				note(t, s, "g", 5)
				c.turn(-jump)
			}
			for seq := range uint64(30) {
				st, err := s.At(t.Context(), "g", savepoint.AtSeq(seq+1))
				require.NoError(t, err)
				assert.Equal(t, fmt.Sprint(seq%5, " by "), st.Value.Note)
			}
			assert.True(t, infos(t, s, "g", savepoint.SnapshotRange{})[0].Base)
			verified(t, s, "g")
		})
	}
}

// TestSnapshot_RefusedWritesDoNotDisturbPruning checks that rejected writes among queued ones do
// not change how many snapshots are kept.
func TestSnapshot_RefusedWritesDoNotDisturbPruning(t *testing.T) {
	bubble(t, func(t *testing.T, ctx context.Context) {
		f := newFaulty()
		db, s := openFaulty(t, f, savepoint.Options{}, tallyKind("tally", savepoint.Hybrid, savepoint.SnapshotPolicy{Events: 1, Every: -1, Keep: 2, OnClose: savepoint.Off}))
		defer db.Close()
		gate := make(chan struct{})
		f.set(func() { f.gate = gate })
		for i := range 12 {
			s.Go(ctx, "g", added{N: int64(i)})
			_, err := s.Append(ctx, "g", added{N: failsInApply})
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
	bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := openFaulty(t, newFaulty(), savepoint.Options{}, tallyKind("tally", savepoint.Hybrid, noPolicy))
		defer db.Close()
		_, err := s.Append(ctx, "g", added{N: 1})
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
	bubble(t, func(t *testing.T, ctx context.Context) {
		f := newFaulty()
		f.stays = true
		k := tallyKind("tally", savepoint.Hybrid, noPolicy)
		db, s := openFaulty(t, f, savepoint.Options{}, k)
		for range 3 {
			_, err := s.Append(ctx, "g", added{N: 1})
			require.NoError(t, err)
			_, err = s.Snapshot(ctx, "g")
			require.NoError(t, err)
		}
		require.NoError(t, db.Close())
		f.set(func() {
			f.damage = func(m string, it *engine.Item) bool {
				if it.Part == engine.PartSnapshot && it.Seq == 2 {
					it.Bytes, it.Err = nil, &engine.Damage{Machine: m, Part: "snapshot", Seq: 2, Why: errDisk}
				}
				return false
			}
		})
		db, s = openFaulty(t, f, savepoint.Options{}, k)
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
			path := filepath.Join(t.TempDir(), "games.db")
			var kept []uint64
			for _, moves := range []int{2500, 1500} {
				db := open(t, path, &savepoint.Options{Snapshot: savepoint.SnapshotPolicy{Keep: c.options}})
				s, err := savepoint.Register(db, savepoint.Kind[counter]{Name: "counter", Events: savepoint.Events[counter]{"counted": counted{}},
					Snapshot: savepoint.SnapshotPolicy{Keep: c.kind}})
				require.NoError(t, err)
				for range moves {
					s.Go(t.Context(), "g", counted{By: 1})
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
	bubble(t, func(t *testing.T, ctx context.Context) {
		e := &slowCommits{Engine: &lasting{Engine: memory.New()}}
		withKind(t, "kept", savepoint.Options{Engine: e}, hoardKind(), func(s hoards) { secretHoard(t, s, 1) })
		withKind(t, "kept", savepoint.Options{Engine: e}, hoardKind2(), func(s hoards2) {
			s.Go(ctx, "a", dug2{N: 1}) // It migrates the machine, with a snapshot of record 2.
			found, err := s.DeleteSnapshot(ctx, "a", 2)
			require.NoError(t, err)
			assert.True(t, found)
		})
	})
}

// slowCommits is an engine whose commits take a second.
type slowCommits struct{ engine.Engine }

func (e *slowCommits) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	time.Sleep(time.Second)
	return e.Engine.Commit(ctx, steps, out)
}
