package write_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

type field struct {
	Terrain    string
	Ticks, Sum int
}

// stepped changes the state even if it fails.
type stepped struct {
	N     int
	Fails bool
}

const terrainSize = 10 << 10

func (e stepped) Apply(f *field, _ savepoint.Meta) error {
	if f.Ticks == 0 {
		f.Terrain = strings.Repeat("x", terrainSize)
	}
	f.Ticks++
	f.Sum += e.N
	if e.Fails {
		return errors.New("out of bounds")
	}
	return nil
}

// A ticker plays one field, and knows what its state must be.
type ticker struct {
	*savepoint.Store[field]
	engine     *faulty.Engine
	ticks, sum int
}

func newTicker(t *testing.T, strategy savepoint.Strategy) *ticker {
	e := faulty.New()
	return &ticker{engine: e, Store: dbtest.OpenKind(t, "", savepoint.Options{Engine: e}, savepoint.Kind[field]{
		Name: "field", Events: savepoint.Events[field]{"stepped": stepped{}}, Unrecorded: true, Strategy: strategy,
	})}
}

func (k *ticker) play(t *testing.T, n int) {
	for range n {
		k.ticks++
		k.sum += k.ticks
		ack := k.Go(t.Context(), "a", stepped{N: k.ticks}, savepoint.Within(100*time.Millisecond))
		if isDone(ack) {
			require.NoError(t, ack.Err())
		}
		time.Sleep(49 * time.Millisecond)
	}
}

func (k *ticker) refuse(t *testing.T) {
	err := k.Go(t.Context(), "a", stepped{N: 1 << 20, Fails: true}, savepoint.Within(time.Second)).Err()
	require.ErrorContains(t, err, "out of bounds")
}

func (k *ticker) check(t *testing.T) {
	got := dbtest.Load(t, k.Store, "a").Value
	assert.Equal(t, []int{k.ticks, k.sum}, []int{got.Ticks, got.Sum})
}

// holdsStateTwice reports whether the cache has the encoded state beside the live one.
func (k *ticker) holdsStateTwice() bool { return dbtest.CacheStats(k.DB()).Bytes > 2*terrainSize }

func TestShed_TicksHoldTheStateOnce(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, _ context.Context) {
		k := newTicker(t, savepoint.Hybrid)
		for range 3 {
			k.play(t, 300)
			assert.False(t, k.holdsStateTwice())
		}
		k.refuse(t)
		k.play(t, 100)
		assert.True(t, k.holdsStateTwice(), "the next refusal must not read the engine")

		k = newTicker(t, savepoint.EventSourced) // Without snapshots, that read would grow with the game.
		k.play(t, 500)
		assert.False(t, k.holdsStateTwice())
		k.play(t, 100)
		assert.True(t, k.holdsStateTwice())
	})
}

func TestShed_RefusedTickIsTakenBack(t *testing.T) {
	for _, before := range []int{1, 5, 63, 64, 70, 255, 257, 300} {
		for _, stalled := range []int{0, 1, 100} {
			dbtest.Bubble(t, func(t *testing.T, _ context.Context) {
				k := newTicker(t, savepoint.Hybrid)
				k.play(t, before)
				resume := suspendCommits(k.engine)
				k.play(t, stalled)
				k.refuse(t)
				k.play(t, 3) // It would deadlock if it waited for the disk.
				resume()
				k.play(t, 10)
				k.check(t)
			})
		}
	}
}

func TestShed_RefusalAfterACompaction(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		k := newTicker(t, savepoint.Hybrid)
		k.play(t, 300)
		dbtest.Must(t)(k.Compact(ctx, "a", savepoint.AtSeq(300)))
		k.refuse(t)
		k.play(t, 3)
		k.check(t)
	})
}
