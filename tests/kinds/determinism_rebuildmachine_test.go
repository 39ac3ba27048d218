//go:build slow

package kinds_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/hoard"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestStore_Rebuild plays a random game with a faulty Apply, including saves, undos, recoveries and
// tagged snapshots, and then fixes Apply. A dry run reports the difference and writes nothing.
// After Rebuild, every point is as if Apply had always been correct, even after reopening.
func TestStore_Rebuild(t *testing.T) {
	seed := long.Seed(t)
	rng, ctx := rand.New(rand.NewPCG(seed, 1)), t.Context()
	defer ledger.Factor.Store(0)
	for i := range long.Pick(4, 12) {
		st := []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.Versioned}[i%3]
		k := ledger.UnsteadyKind(1 + rng.IntN(20))
		k.Strategy, k.Snapshot.OnClose = st, savepoint.On
		path := filepath.Join(t.TempDir(), fmt.Sprint(i, ".db"))
		ledger.Factor.Store(2)
		db, s := ledger.Reopen(t, path, k, nil)
		right := []ledger.State{{}} // by seq, as the fixed Apply produces it
		for n := range 2 + rng.IntN(70) {
			next := right[len(right)-1]
			var err error
			switch to := uint64(rng.IntN(len(right))); {
			case n > 0 && rng.IntN(12) == 0:
				next = ledger.After(rng.IntN(5))
				_, err = s.Save(ctx, "a", next)
			case n > 0 && rng.IntN(9) == 0:
				next = right[to]
				_, err = s.Update(ctx, "a", func(m *savepoint.Machine[ledger.State]) error { return m.RevertTo(savepoint.AtSeq(to)) })
			case n > 0 && to < uint64(len(right)-1) && rng.IntN(9) == 0:
				next = right[to]
				_, err = s.Recover(ctx, "a", savepoint.RecoverOptions{To: savepoint.AtSeq(to)})
			case n > 0 && rng.IntN(9) == 0:
				_, err = s.Snapshot(ctx, "a", savepoint.Tag("kept"))
				require.NoError(t, err)
				continue
			default:
				next.Sum, next.Count = next.Sum+3*uint64(n+1), next.Count+1
				_, err = s.Append(ctx, "a", ledger.Multiplied{N: n + 1})
			}
			require.NoError(t, err)
			right = append(right, next)
		}
		wrong, err := s.Load(ctx, "a")
		require.NoError(t, err)
		require.EqualValues(t, len(right)-1, wrong.Seq)
		require.NoError(t, db.Close())

		ledger.Factor.Store(3)
		db, s = ledger.Reopen(t, path, k, nil)
		last := right[len(right)-1]
		served, refused := s.Load(ctx, "a")
		if refused != nil { // Without a snapshot, the replay contradicts what was played.
			require.Equal(t, savepoint.EventSourced, st, refused)
			require.ErrorIs(t, refused, savepoint.ErrProgram)
		}
		dry, err := s.Rebuild(ctx, "a", savepoint.RebuildOptions{DryRun: true})
		require.NoError(t, err)
		if refused == nil {
			assert.Equal(t, served.Value != last, len(dry.Differences) > 0, "%v", dry.Differences)
		}
		now, err := s.Load(ctx, "a")
		require.Equal(t, refused == nil, err == nil, err)
		assert.Equal(t, served, now, "a dry run writes nothing")
		rep, err := s.Rebuild(ctx, "a", savepoint.RebuildOptions{Reason: "the score", Actor: "ops"})
		require.NoError(t, err)
		assert.Equal(t, dry.Differences, rep.Differences)
		if rep.Rebuilt > 0 {
			right = append(right, last)
		}
		for range 2 {
			now, err = s.Load(ctx, "a")
			require.NoError(t, err)
			require.Equal(t, last, now.Value)
			for seq, want := range right {
				at, err := s.At(ctx, "a", savepoint.AtSeq(uint64(seq)))
				require.NoError(t, err)
				if at.Value != want {
					require.True(t, savedOrReverted(t, s, uint64(seq)), "%s, seq %d: %+v, not %+v", st, seq, at.Value, want)
				}
			}
			if rep.Rebuilt > 0 {
				v, err := s.Verify(ctx, "a")
				require.NoError(t, err)
				assert.True(t, v.OK(), "%v", v.Divergences)
			}
			require.NoError(t, db.Close())
			db, s = ledger.Reopen(t, path, k, nil)
		}
		again, err := s.Rebuild(ctx, "a", savepoint.RebuildOptions{})
		require.NoError(t, err)
		assert.Empty(t, again.Differences)
		require.NoError(t, db.Close())
	}
}

// savedOrReverted reports whether the state at a seq comes from a record that reverted to an
// earlier one. Such a record contains the state that the faulty Apply produced.
func savedOrReverted(t *testing.T, s *savepoint.Store[ledger.State], seq uint64) bool {
	t.Helper()
	for rec, err := range s.Events(t.Context(), "a", savepoint.EventRange{To: seq, Newest: true}) {
		require.NoError(t, err)
		if rec.Name == "_replaced" {
			return rec.Reason == "restored"
		}
	}
	return false
}

// TestStore_DeleteSnapshot_IsNotUndone manually deletes the snapshots that a faulty release stored.
// Once its replay is accepted, the machine has the state that the fixed release produces, and Close
// does not bring the old state back.
func TestStore_DeleteSnapshot_IsNotUndone(t *testing.T) {
	defer ledger.Factor.Store(0)
	ctx, path, k := t.Context(), filepath.Join(t.TempDir(), "game.db"), ledger.UnsteadyKind(10)
	k.Snapshot.OnClose = savepoint.On
	ledger.Factor.Store(2)
	db, s := ledger.Reopen(t, path, k, nil)
	for range 25 {
		_, err := s.Append(ctx, "a", ledger.Multiplied{N: 1})
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
	ledger.Factor.Store(6)
	db, s = ledger.Reopen(t, path, k, nil)
	sum := func() uint64 {
		st, err := s.Load(ctx, "a")
		require.NoError(t, err)
		return st.Value.Sum
	}
	assert.EqualValues(t, 50, sum())
	var old []uint64
	for info, err := range s.Snapshots(ctx, "a", savepoint.SnapshotRange{}) {
		require.NoError(t, err)
		if !info.Base {
			old = append(old, info.Seq)
		}
	}
	for _, seq := range old {
		found, err := s.DeleteSnapshot(ctx, "a", seq)
		require.NoError(t, err)
		assert.True(t, found)
	}
	_, err := s.Load(ctx, "a")
	require.ErrorIs(t, err, savepoint.ErrProgram, "the players saw 50")
	_, err = db.RecoverAll(ctx, savepoint.RecoverAllOptions{AcceptReplays: true})
	require.NoError(t, err)
	assert.EqualValues(t, 150, sum())
	require.NoError(t, db.Close())
	_, s = ledger.Reopen(t, path, k, nil)
	assert.EqualValues(t, 150, sum())
}

// A snapshot that replaces another one of the same record keeps its tags and its revision.
func TestRebuild_KeepsTagsAndRevision(t *testing.T) {
	ctx := t.Context()
	for name, compacted := range map[string]bool{"with records": false, "at the base": true} {
		t.Run(name, func(t *testing.T) {
			s := dbtest.OpenKind(t, dbtest.NewPath(t), savepoint.Options{Strategy: savepoint.Versioned}, hoard.Kind())
			dbtest.Must(t)(s.Save(ctx, "a", hoard.State{Gold: 1}))
			if compacted {
				dbtest.Must(t)(s.Compact(ctx, "a", savepoint.Latest()))
			}
			dbtest.Must(t)(s.Snapshot(ctx, "a", savepoint.Tag("before the repair")))
			dbtest.Must(t)(s.Rebuild(ctx, "a", savepoint.RebuildOptions{}))
			tagged := 0
			for _, err := range s.Snapshots(ctx, "a", savepoint.SnapshotRange{Tag: "before the repair"}) {
				require.NoError(t, err)
				tagged++
			}
			assert.Equal(t, 1, tagged)
			dbtest.Must(t)(s.At(ctx, "a", savepoint.AtRevision(1)))
		})
	}
}
