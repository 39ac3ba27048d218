//go:build slow

package write_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
)

// A cached machine keeps only part of the result of each write with a key. A repeat must still
// return all of it, whichever writes came before and after.
func TestKey_RepeatHasTheSameHead(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.Versioned, savepoint.SnapshotOnly} {
		t.Run(strategy.String(), func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, lobby.Kind(strategy))
				writes := []func(key savepoint.WriteOption) (savepoint.Head, error){
					func(key savepoint.WriteOption) (savepoint.Head, error) {
						return s.Append(ctx, "g", lobby.Entered{Player: "ann"}, key)
					},
					func(key savepoint.WriteOption) (savepoint.Head, error) {
						ack := s.Go(ctx, "g", lobby.Begun{}, key)
						require.NoError(t, s.DB().Flush(ctx))
						return ack.Wait(ctx)
					},
					func(key savepoint.WriteOption) (savepoint.Head, error) {
						return s.Save(ctx, "g", lobby.State{Players: []string{"bob"}}, key)
					},
					func(key savepoint.WriteOption) (savepoint.Head, error) {
						return s.Update(ctx, "g", func(m *savepoint.Machine[lobby.State]) error {
							return m.Append(lobby.Left{Player: "ann"}, lobby.Left{Player: "bob"})
						}, key)
					},
				}
				random := rand.New(rand.NewPCG(1, 2))
				for life := range 2 {
					var repeats []func()
					for i := range 60 {
						time.Sleep(time.Millisecond)
						write, key := writes[random.IntN(len(writes))], savepoint.Key(fmt.Sprint(life, "/", i))
						before, _ := s.Load(ctx, "g")
						want := dbtest.Succeeds[savepoint.Head](t)(write(key))
						if want.Seq == before.Seq { // A Save without a change uses no key.
							continue
						}
						want.Repeated = true
						repeats = append(repeats, func() {
							assert.Equal(t, want, dbtest.Succeeds[savepoint.Head](t)(write(key)))
						})
					}
					for _, repeat := range repeats {
						repeat()
					}
					dbtest.Must(t)(s.Delete(ctx, "g", savepoint.Key(fmt.Sprint(life))))
				}
			})
		})
	}
}

func TestKey_RepeatOfAnOlderUpdateOfSeveral(t *testing.T) {
	ctx, s := t.Context(), dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, lobby.Kind(0))
	both := func(key string) {
		require.NoError(t, s.DB().Update(ctx, func(tx *savepoint.Tx) error {
			for _, id := range []string{"a", "b"} {
				m, err := s.In(tx, id)
				if err != nil {
					return err
				}
				require.NoError(t, m.Append(lobby.Entered{Player: key}))
			}
			return nil
		}, savepoint.Key(key)))
	}
	for range 2 {
		for i := range 3 {
			both(fmt.Sprint("both ", i))
			h, err := s.Append(ctx, "a", lobby.Begun{}, savepoint.Key(fmt.Sprint("one ", i)))
			require.NoError(t, err)
			assert.Equal(t, "a", h.ID)
			assert.EqualValues(t, 2*i+2, h.Seq)
			assert.NotZero(t, h.Pos)
		}
	}
	assert.EqualValues(t, 3, dbtest.Load(t, s, "b").Seq)
}

func TestKey_Memory(t *testing.T) {
	long.Sweep(t)
	if ranInOwnProcess(t) {
		return
	}
	const machines, moves = 200, 40
	used := func(keyed bool) (heap, estimate int64) {
		s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, lobby.Kind(0))
		for move := range moves {
			for id := range machines {
				var opts []savepoint.WriteOption
				if keyed {
					opts = append(opts, savepoint.Key(fmt.Sprint("player/move ", move)))
				}
				s.Go(t.Context(), fmt.Sprint(id), lobby.Begun{}, opts...)
			}
			require.NoError(t, s.DB().Flush(t.Context()))
		}
		estimate, heap = dbtest.CacheStats(s.DB()).Bytes, heapInUse()
		bridge.Of(s.DB()).EvictAll()
		return heap - heapInUse(), estimate
	}
	heap, estimate := used(true)
	heapWithout, estimateWithout := used(false)
	heap = (heap - heapWithout) / (machines * moves)
	estimate = (estimate - estimateWithout) / (machines * moves)
	assert.Less(t, heap, int64(280), "bytes for a key; an Ack alone has more")
	assert.InEpsilon(t, heap, estimate, 0.25)
}
