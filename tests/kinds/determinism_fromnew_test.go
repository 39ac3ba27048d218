//go:build slow

package kinds_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// harmedBase returns an engine that outlives its database and contains a machine "g" with random
// events. It also returns the state after each event. From then on, the currently stored first
// snapshot of the machine reads as corrupt.
func harmedBase(t *testing.T, rng *rand.Rand, k savepoint.Kind[tally.State], n int) (*faulty.Engine, []tally.State) {
	t.Helper()
	f := faulty.New(faulty.KeepOpen())
	db, s := tally.OpenFaulty(t, f, savepoint.Options{}, k)
	ctx := t.Context()
	for range n {
		var ev savepoint.Event[tally.State] = tally.Added{N: 2 * int64(rng.IntN(9)), Slot: []string{"", "a", "b"}[rng.IntN(3)]}
		if rng.IntN(3) == 0 {
			ev = &tally.Turned{To: []string{"any", "even"}[rng.IntN(2)]}
		}
		_, err := s.Append(ctx, "g", ev, savepoint.By("ann"))
		require.NoError(t, err)
	}
	var states []tally.State
	for seq := range uint64(n + 1) {
		st, err := s.At(ctx, "g", savepoint.AtSeq(seq))
		require.NoError(t, err)
		states = append(states, st.Value)
	}
	require.NoError(t, db.Close())
	var harmed []byte
	f.Inject(faulty.ChangeItems(func(_ string, it *engine.Item) bool {
		if it.Part != engine.PartSnapshot || it.Seq != 0 || (harmed != nil && !bytes.Equal(harmed, it.Bytes)) {
			return false
		}
		harmed = bytes.Clone(it.Bytes)
		it.Bytes, it.Err = nil, &engine.Damage{Part: "snapshot", Why: errors.New("a flipped bit")}
		return false
	}))
	return f, states
}

// TestFromNew corrupts the only snapshot of games with fewer than 100 moves. Every point keeps its
// state, Recover reports where the rebuild started, and the next write repairs the snapshot.
func TestFromNew(t *testing.T) {
	seed := long.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	for _, st := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.Versioned} {
		t.Run(st.String(), func(t *testing.T) {
			k, ctx := tally.Kind("tally", st, tally.NoPolicy), t.Context()
			f, states := harmedBase(t, rng, k, 1+rng.IntN(60))
			last := uint64(len(states) - 1)
			db, s := tally.OpenFaulty(t, f, savepoint.Options{}, k)
			compare := func() {
				t.Helper()
				for seq, want := range states {
					got, err := s.At(ctx, "g", savepoint.AtSeq(uint64(seq)))
					require.NoError(t, err)
					require.Equal(t, want, got.Value, "seq %d", seq)
				}
			}
			compare()
			rep, err := s.Recover(ctx, "g", savepoint.RecoverOptions{})
			require.NoError(t, err)
			assert.Equal(t, []any{"new", uint64(0), last}, []any{rep.Source, rep.From, rep.Seq}, "%s", rep)
			assert.Contains(t, rep.String(), "a flipped bit")
			_, err = s.Verify(ctx, "g")
			require.ErrorIs(t, err, savepoint.ErrCorrupt, "it is not repaired yet")
			_, err = s.Append(ctx, "g", &tally.Turned{To: "any"})
			require.NoError(t, err)
			require.NoError(t, db.Close())

			db, s = tally.OpenFaulty(t, f, savepoint.Options{}, k)
			compare()
			rep, err = s.Recover(ctx, "g", savepoint.RecoverOptions{})
			require.NoError(t, err)
			assert.Equal(t, "snapshot", rep.Source)
			assert.Empty(t, rep.Tried)
			v, err := s.Verify(ctx, "g")
			require.NoError(t, err)
			assert.True(t, v.OK(), "%v", v.Divergences)
			require.NoError(t, db.Close())
		})
	}
}

// TestFromNew_NotProven corrupts the first snapshot, and also changes New or corrupts something
// that is needed to verify a rebuild from New. No state may be returned that the machine never had.
func TestFromNew_NotProven(t *testing.T) {
	var registered atomic.Bool
	for name, change := range map[string]func(k *savepoint.Kind[tally.State], f *faulty.Engine){
		"New has another phase": func(k *savepoint.Kind[tally.State], _ *faulty.Engine) {
			k.New = func() tally.State { return tally.State{Phase: "end"} }
		},
		"New has another value": func(k *savepoint.Kind[tally.State], _ *faulty.Engine) {
			k.New = func() tally.State { return tally.State{Phase: "any", Sum: 1} }
		},
		"New differs each time": func(k *savepoint.Kind[tally.State], _ *faulty.Engine) {
			k.New = func() tally.State { return tally.State{Phase: "any", Sum: rand.Int64N(1 << 40)} }
		},
		"New panics": func(k *savepoint.Kind[tally.State], _ *faulty.Engine) {
			k.New = func() tally.State {
				if registered.Load() {
					panic("no rules file")
				}
				return tally.State{Phase: "any"}
			}
		},
		"a record is lost": func(_ *savepoint.Kind[tally.State], f *faulty.Engine) {
			f.Inject(faulty.ChangeItems(func(_ string, it *engine.Item) bool {
				return it.Part == engine.PartEvent && it.Seq == 5
			}))
		},
		"a record is another one": func(_ *savepoint.Kind[tally.State], f *faulty.Engine) {
			f.Inject(faulty.ChangeItems(func(m string, it *engine.Item) bool {
				if it.Part == engine.PartEvent && it.Seq == 5 { // an intact record in the wrong place
					_, _ = f.Inner.Load(context.Background(), m, engine.LoadRange{Events: true, After: 3, To: 4}, func(other engine.Item) error {
						it.Bytes = bytes.Clone(other.Bytes)
						return nil
					})
				}
				return false
			}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			k, ctx := tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy), t.Context()
			f, _ := harmedBase(t, rand.New(rand.NewPCG(1, 1)), k, 12)
			registered.Store(false)
			change(&k, f)
			db, s := tally.OpenFaulty(t, f, savepoint.Options{}, k)
			registered.Store(true)
			_, err := s.Load(ctx, "g")
			dbtest.AssertError(t, err, savepoint.ErrQuarantined, "snapshot 0", "a flipped bit")
			for seq := range uint64(13) {
				_, err := s.At(ctx, "g", savepoint.AtSeq(seq))
				require.ErrorIs(t, err, savepoint.ErrCorrupt, "seq %d", seq)
			}
			_, err = s.Append(ctx, "g", tally.Added{N: 2})
			require.ErrorIs(t, err, savepoint.ErrQuarantined)
			rep, err := s.Recover(ctx, "g", savepoint.RecoverOptions{})
			require.Error(t, err)
			last := rep.Tried[len(rep.Tried)-1]
			assert.Equal(t, "new", last.Source, "%s", rep)
			if name == "New panics" {
				assert.Contains(t, last.Err, "the application cannot use state 0")
				assert.Contains(t, last.Err, "no rules file")
			}
			require.NoError(t, db.Close())
		})
	}
}
