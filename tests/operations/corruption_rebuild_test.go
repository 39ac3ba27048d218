package operations_test

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestDamage_Rebuild_TriesInOrder corrupts or removes snapshots of a machine with 30 events and
// snapshots at 0, 10, 20 and 30. The state is rebuilt from the latest intact snapshot, and the
// report lists the earlier attempts.
func TestDamage_Rebuild_TriesInOrder(t *testing.T) {
	for name, c := range map[string]struct {
		harm   func(t *testing.T, path string)
		source string
		from   uint64
		tried  int
	}{
		"all well":         {func(*testing.T, string) {}, "snapshot", 30, 0},
		"latest corrupt":   {func(t *testing.T, p string) { dbfile.CorruptValues(t, p, "snapshots", "a", 30) }, "snapshot", 20, 1},
		"latest missing":   {func(t *testing.T, p string) { dbfile.Remove(t, p, "snapshots", "a", 30) }, "snapshot", 20, 0},
		"two damaged":      {func(t *testing.T, p string) { dbfile.CorruptValues(t, p, "snapshots", "a", 30, 20) }, "snapshot", 10, 2},
		"all but the base": {func(t *testing.T, p string) { dbfile.CorruptValues(t, p, "snapshots", "a", 30, 20, 10) }, "snapshot", 0, 3},
		"one gone, one harmed": {func(t *testing.T, p string) {
			dbfile.CorruptValues(t, p, "snapshots", "a", 30)
			dbfile.Remove(t, p, "snapshots", "a", 20)
		}, "snapshot", 10, 1},
		"old events too": {func(t *testing.T, p string) {
			dbfile.CorruptValues(t, p, "snapshots", "a", 30)
			dbfile.CorruptValues(t, p, "events", "a", 5, 15)
		}, "snapshot", 20, 1},
	} {
		t.Run(name, func(t *testing.T) {
			path := ledger.File(t, ledger.Kind(10), nil, 30, "a", "b")
			c.harm(t, path)
			db, s := ledger.Reopen(t, path, ledger.Kind(10), nil)
			ledger.AssertState(t, s, "a", 30)
			ledger.AssertState(t, s, "b", 30)
			dry, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{DryRun: true})
			require.NoError(t, err)
			rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{})
			require.NoError(t, err)
			assert.Equal(t, report.Healthy, rep.Status, "the state is the same as without damage")
			assert.Zero(t, rep.Restored)
			for _, r := range []*report.Recover{dry, rep} {
				assert.Equal(t, c.source, r.Source)
				assert.Equal(t, c.from, r.From)
				assert.EqualValues(t, 30-c.from, r.Replayed)
				require.Len(t, r.Tried, c.tried)
				for _, a := range r.Tried {
					dbtest.AssertError(t, errors.New(a.String()), nil, "snapshot", "ledger", `"a"`)
				}
			}
			if c.tried > 0 {
				assert.EqualValues(t, 1, db.Stats().Fallbacks)
			}
			assert.Empty(t, db.Quarantined())
			ledger.Write(t, s, "a", 31, 33)
			ledger.AssertState(t, s, "a", 33)
		})
	}
}

// TestDamage_Rebuild_FromASave corrupts the base, which is the only snapshot. The state is rebuilt
// from a Save in the log, and earlier points are rebuilt from the result of New.
func TestDamage_Rebuild_FromASave(t *testing.T) {
	k := ledger.Kind(-1)
	path := filepath.Join(t.TempDir(), "game.db")
	db, s := ledger.Reopen(t, path, k, nil)
	ctx := t.Context()
	ledger.Write(t, s, "a", 1, 5)
	_, err := s.Save(ctx, "a", ledger.After(5), savepoint.Key("the save"))
	require.NoError(t, err)
	_, err = s.Append(ctx, "a", ledger.Entry(6), savepoint.Key("six"))
	require.NoError(t, err)
	ledger.Write(t, s, "a", 7, 9)
	ledger.Write(t, s, "b", 1, 9)
	var heads []savepoint.Head
	for seq := range uint64(11) {
		st, err := s.At(ctx, "a", savepoint.AtSeq(seq))
		require.NoError(t, err)
		heads = append(heads, st.Head)
	}
	require.NoError(t, db.Close())
	dbfile.CorruptValues(t, path, "snapshots", "a", 0)

	db, s = ledger.Reopen(t, path, k, nil)
	st, err := s.Load(ctx, "a")
	require.NoError(t, err)
	assert.Equal(t, ledger.After(9), st.Value)
	assert.Equal(t, heads[10], st.Head)
	assert.Empty(t, db.Quarantined())
	rep, err := s.Recover(ctx, "a", savepoint.RecoverOptions{DryRun: true})
	require.NoError(t, err)
	assert.Equal(t, "replaced", rep.Source)
	assert.EqualValues(t, 6, rep.From)
	assert.Equal(t, 4, rep.Replayed)
	for seq := uint64(6); seq <= 10; seq++ {
		st, err := s.At(ctx, "a", savepoint.AtSeq(seq))
		require.NoError(t, err)
		assert.Equal(t, ledger.After(int(seq)-1), st.Value)
		assert.Equal(t, heads[seq], st.Head)
	}
	for seq := range uint64(6) {
		st, err := s.At(ctx, "a", savepoint.AtSeq(seq))
		require.NoError(t, err)
		assert.Equal(t, ledger.After(int(seq)), st.Value)
		assert.Equal(t, heads[seq], st.Head)
	}
	h, err := s.Append(ctx, "a", ledger.Entry(6), savepoint.Key("six"))
	require.NoError(t, err)
	assert.EqualValues(t, 7, h.Seq, "the key is known, so nothing is written twice")
	ledger.AssertState(t, s, "b", 9)
}

// TestDamage_Rebuild_KeysSurvive checks that idempotency keys survive corrupt snapshots.
func TestDamage_Rebuild_KeysSurvive(t *testing.T) {
	k := ledger.Kind(5)
	path := filepath.Join(t.TempDir(), "game.db")
	db, s := ledger.Reopen(t, path, k, nil)
	ctx := t.Context()
	_, err := s.Append(ctx, "a", ledger.Entry(1), savepoint.Key("one"))
	require.NoError(t, err)
	ledger.Write(t, s, "a", 2, 6)
	_, err = s.Save(ctx, "a", ledger.After(6))
	require.NoError(t, err)
	require.NoError(t, db.Close())
	for _, seqs := range [][]uint64{{5}, {5, 0}} {
		p := dbfile.Copied(t, path)
		dbfile.CorruptValues(t, p, "snapshots", "a", seqs...)
		_, s = ledger.Reopen(t, p, k, nil)
		h, err := s.Append(ctx, "a", ledger.Entry(1), savepoint.Key("one"))
		require.NoError(t, err)
		assert.EqualValues(t, 1, h.Seq, "damaged: %v", seqs)
		st, err := s.Load(ctx, "a")
		require.NoError(t, err)
		assert.EqualValues(t, 7, st.Seq)
	}
}

// TestDamage_Rebuild_WithoutSnapshots checks that every point keeps its state when all snapshots
// but the base are removed.
func TestDamage_Rebuild_WithoutSnapshots(t *testing.T) {
	c := dbtest.NewClock()
	o := &savepoint.Options{Now: c.Now}
	for _, st := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.Versioned} {
		t.Run(st.String(), func(t *testing.T) {
			k := ledger.Kind(7)
			k.Strategy = st
			path := filepath.Join(t.TempDir(), "game.db")
			db, s := ledger.Reopen(t, path, k, o)
			ctx := t.Context()
			for i := 1; i <= 30; i++ {
				c.Turn(time.Second)
				ledger.Write(t, s, "a", i, i)
				switch i {
				case 12:
					_, err := s.Save(ctx, "a", ledger.After(12), savepoint.By("ann"))
					require.NoError(t, err)
				case 15:
					_, err := s.Mark(ctx, "a", 14, nil)
					require.NoError(t, err)
				case 20:
					_, err := s.Snapshot(ctx, "a", savepoint.Tag("keep"))
					require.NoError(t, err)
				case 23:
					_, err := s.Delete(ctx, "a")
					require.NoError(t, err)
				}
			}
			type answer struct {
				st  savepoint.State[ledger.State]
				err string
			}
			read := func(s *savepoint.Store[ledger.State]) (all []answer) {
				points := []savepoint.Point{savepoint.Latest(), savepoint.BeforeError(), savepoint.AtRevision(1)}
				for seq := range uint64(36) {
					points = append(points, savepoint.AtSeq(seq))
				}
				for back := range 32 {
					points = append(points, savepoint.AtTime(c.Now().Add(-time.Second*time.Duration(back))))
				}
				for _, p := range points {
					st, err := s.At(ctx, "a", p)
					a := answer{st: st}
					if err != nil {
						a.err = err.Error()
					}
					all = append(all, a)
				}
				st, err := s.Load(ctx, "a")
				require.NoError(t, err)
				return append(all, answer{st: st})
			}
			want := read(s)
			seqs := map[uint64]bool{}
			for info, err := range s.Snapshots(ctx, "a", savepoint.SnapshotRange{}) {
				require.NoError(t, err)
				seqs[info.Seq] = true
			}
			if st == savepoint.Hybrid {
				assert.Greater(t, len(seqs), 4)
			}
			require.NoError(t, db.Close())
			delete(seqs, 0) // the base is needed
			for seq := range seqs {
				dbfile.Remove(t, path, "snapshots", "a", seq)
			}
			db, s = ledger.Reopen(t, path, k, o)
			got := read(s)
			for i := range want {
				assert.Equal(t, want[i], got[i])
			}
			v, err := s.Verify(ctx, "a")
			require.NoError(t, err)
			assert.True(t, v.OK(), "%v", v.Divergences)
			require.NoError(t, db.Close())
		})
	}
}

// TestDamage_Rebuild_FromALaterSnapshot corrupts an event before an intact snapshot. The machine
// keeps working, and only the points between the event and the snapshot are unreadable.
func TestDamage_Rebuild_FromALaterSnapshot(t *testing.T) {
	k := ledger.Kind(10)
	path := ledger.File(t, k, nil, 25, "a")
	dbfile.CorruptValues(t, path, "events", "a", 5)
	db, s := ledger.Reopen(t, path, k, nil)
	ledger.AssertState(t, s, "a", 25)
	assert.Empty(t, db.Quarantined())
	for seq := uint64(10); seq <= 25; seq++ {
		st, err := s.At(t.Context(), "a", savepoint.AtSeq(seq))
		require.NoError(t, err)
		assert.Equal(t, ledger.After(int(seq)), st.Value)
	}
	for seq := uint64(5); seq < 10; seq++ {
		_, err := s.At(t.Context(), "a", savepoint.AtSeq(seq))
		require.ErrorIs(t, err, savepoint.ErrCorrupt)
	}
	_, err := s.Verify(t.Context(), "a")
	dbtest.AssertError(t, err, savepoint.ErrCorrupt, "event 5")
}

// TestDamage_Rebuild_AtTimeNeverShowsAnOlderState corrupts records in the middle and at the end of
// a log. AtTime must return the correct state or an error, never an older state.
func TestDamage_Rebuild_AtTimeNeverShowsAnOlderState(t *testing.T) {
	for _, st := range dbtest.Strategies {
		t.Run(st.String(), func(t *testing.T) {
			c := dbtest.NewClock()
			k := ledger.Kind(-1)
			k.Strategy = st
			path := filepath.Join(t.TempDir(), "game.db")
			db, s := ledger.Reopen(t, path, k, &savepoint.Options{Now: c.Now})
			start := c.Now()
			for i := 1; i <= 10; i++ {
				c.Turn(time.Minute)
				ledger.Write(t, s, "a", i, i)
			}
			require.NoError(t, db.Close())
			bucket := "events"
			if st == savepoint.SnapshotOnly {
				bucket = "snapshots"
			}
			dbfile.CorruptValues(t, path, bucket, "a", 5, 10)
			_, s = ledger.Reopen(t, path, k, &savepoint.Options{Now: c.Now})
			for i := 1; i <= 11; i++ {
				st, err := s.At(t.Context(), "a", savepoint.AtTime(start.Add(time.Duration(i)*time.Minute)))
				if err == nil {
					assert.EqualValues(t, i, st.Seq, "minute %d", i)
					assert.Equal(t, ledger.After(i), st.Value)
				}
				if i < 4 {
					require.NoError(t, err, "minute %d", i)
				}
			}
		})
	}
}
