package kinds_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

type savings struct{ Coins int }

type (
	deposited     struct{ Coins int }
	overdeposited struct{ Coins int } // deposited before its correction
)

func (e deposited) Apply(s *savings, _ savepoint.Meta) error     { s.Coins += e.Coins; return nil }
func (e overdeposited) Apply(s *savings, _ savepoint.Meta) error { s.Coins += 10 * e.Coins; return nil }

func savingsKind(major uint16, event savepoint.Event[savings]) savepoint.Kind[savings] {
	return savepoint.Kind[savings]{Name: "savings", Version: savepoint.V(major, 0, 0), Migrations: dbtest.UnchangedUpTo(major),
		Events: savepoint.Events[savings]{"deposited": event}, Unrecorded: true, Snapshot: savepoint.SnapshotPolicy{Every: 3}}
}

// TestRebuild_ThenGoingBack plays with a faulty Apply, corrects it, and then goes back and forth.
// Every state must be the one that the correct Apply would have given from the start.
func TestRebuild_ThenGoingBack(t *testing.T) {
	for seed := range long.Seeds(t, long.N(t, long.Pick(6, 24), 2000)) {
		rng, at := rand.New(rand.NewPCG(seed, 0)), dbtest.Somewhere(t)
		var done, undone []int
		coins := func() (sum int) {
			for _, n := range done {
				sum += n
			}
			return sum
		}
		after := map[uint64]int{}
		step := func(s *savepoint.Store[savings], event func(int) savepoint.Event[savings], moves int) {
			switch n := rng.IntN(4 + moves); {
			case n < 3 && len(done) > 0:
				require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Undo))
				done, undone = done[:len(done)-1], append(undone, done[len(done)-1])
			case n < 4 && len(undone) > 0:
				require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Redo))
				done, undone = append(done, undone[len(undone)-1]), undone[:len(undone)-1]
			default:
				done, undone = append(done, 1+rng.IntN(9)), nil
				dbtest.AppendAll(t, s, "g", event(done[len(done)-1]))
			}
			after[dbtest.Load(t, s, "g").Seq] = coins()
		}
		major := uint16(1)
		for range 2 {
			dbtest.Use(t, at, savingsKind(major, overdeposited{}), func(s *savepoint.Store[savings]) {
				for range 1 + rng.IntN(8) {
					step(s, func(n int) savepoint.Event[savings] { return overdeposited{n} }, 3)
				}
			})
			major += uint16(rng.IntN(2))
		}
		dbtest.UseWith(t, at, savepoint.Options{NoVerify: true}, savingsKind(major, deposited{}), func(s *savepoint.Store[savings]) {
			dbtest.Rebuild(t, s, "g")
			require.Zero(t, dbtest.Rebuild(t, s, "g"), "seed %d: a second Rebuild has nothing to do", seed)
			for range 12 {
				step(s, func(n int) savepoint.Event[savings] { return deposited{n} }, 0)
				require.Equal(t, coins(), dbtest.Load(t, s, "g").Value.Coins, "seed %d", seed)
			}
			for seq, want := range after {
				fork := fmt.Sprint("fork ", seq)
				_, err := s.Fork(t.Context(), "g", savepoint.AtSeq(seq), fork)
				require.NoError(t, err)
				require.Equal(t, want, dbtest.Load(t, s, fork).Value.Coins, "seed %d: fork at %d", seed, seq)
				_, err = s.Recover(t.Context(), "g", savepoint.RecoverOptions{To: savepoint.AtSeq(seq)})
				require.NoError(t, err)
				require.Equal(t, want, dbtest.Load(t, s, "g").Value.Coins, "seed %d: recover to %d", seed, seq)
			}
		})
	}
}

// The current state is right by chance, but a redo would bring back a faulty one.
func TestRebuild_OnlyAnEarlierStateDiffers(t *testing.T) {
	at := dbtest.Somewhere(t)
	dbtest.Use(t, at, savingsKind(1, overdeposited{}), func(s *savepoint.Store[savings]) {
		dbtest.AppendAll(t, s, "g", overdeposited{1}, overdeposited{2})
		require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Undo))
		require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Undo))
	})
	dbtest.Use(t, at, savingsKind(1, deposited{}), func(s *savepoint.Store[savings]) {
		assert.EqualValues(t, 5, dbtest.Rebuild(t, s, "g"))
		require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Redo))
		assert.Equal(t, 1, dbtest.Load(t, s, "g").Value.Coins)
	})
}

func TestRebuild_ThenCompacted(t *testing.T) {
	at := dbtest.Somewhere(t)
	dbtest.Use(t, at, savingsKind(1, overdeposited{}), func(s *savepoint.Store[savings]) {
		dbtest.AppendAll(t, s, "g", overdeposited{1}, overdeposited{2})
		require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Undo))
		dbtest.AppendAll(t, s, "g", overdeposited{3})
	})
	dbtest.Use(t, at, savingsKind(1, deposited{}), func(s *savepoint.Store[savings]) {
		dbtest.Rebuild(t, s, "g")
		_, err := s.Compact(t.Context(), "g", savepoint.AtSeq(2))
		require.NoError(t, err)
		dbtest.AssertError(t, dbtest.Revert(t, s, "g", dbtest.Undo), savepoint.ErrCompacted, "predates the Rebuild in record 5")
		assert.Equal(t, 4, dbtest.Load(t, s, "g").Value.Coins)
	})
}
