package write_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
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
	return openTicker(t, e, savepoint.Options{Engine: e}, strategy)
}

func openTicker(t *testing.T, e *faulty.Engine, o savepoint.Options, strategy savepoint.Strategy) *ticker {
	return &ticker{engine: e, Store: dbtest.OpenKind(t, "", o, savepoint.Kind[field]{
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

// A farEngine is an engine on another host, whose reads fail whenever its writes stall.
type farEngine struct{ *faulty.Engine }

func (farEngine) Witnessed() engine.History { return engine.History{} }
func (farEngine) Timeout() time.Duration    { return 0 }

func TestShed_RefusalWhileAServerIsUnreachable(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, _ context.Context) {
		e := faulty.New()
		k := openTicker(t, e, savepoint.Options{Engine: farEngine{e}}, savepoint.Hybrid)
		k.play(t, 70)
		func() {
			defer suspendCommits(e)()
			defer e.Inject(faulty.FailLoads(savepoint.ErrUnavailable))()
			k.play(t, 5)
			k.refuse(t)
			k.play(t, 5)
		}()
		k.check(t)
	})
}

func TestShed_AbandonedGameLeavesAFullCacheFirst(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		e := faulty.New()
		cache := savepoint.CacheOptions{Bytes: 40 * terrainSize, TTL: time.Minute}
		k := openTicker(t, e, savepoint.Options{Engine: e, Cache: cache}, savepoint.Hybrid)
		k.play(t, 70)
		require.False(t, k.holdsStateTwice())
		for i := range 200 {
			dbtest.Must(t)(k.Append(ctx, fmt.Sprint(i), stepped{}))
			time.Sleep(time.Second)
		}
		misses := dbtest.CacheStats(k.DB()).Misses
		k.check(t)
		assert.Equal(t, misses+1, dbtest.CacheStats(k.DB()).Misses)
	})
}

// A gauge cannot be decoded if it is negative.
type gauge struct{ n int8 }

func (g gauge) MarshalBinary() ([]byte, error) { return []byte{byte(g.n)}, nil }

func (g *gauge) UnmarshalBinary(b []byte) error {
	if g.n = int8(b[0]); g.n < 0 {
		return errors.New("negative")
	}
	return nil
}

type (
	boiler struct{ Gauge gauge }
	heated struct{ To int8 }
)

func (e heated) Apply(b *boiler, _ savepoint.Meta) error { b.Gauge.n = e.To; return nil }

func TestShed_FailedReadAdmitsNoUndecodableState(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		e := faulty.New()
		s := dbtest.OpenKind(t, "", savepoint.Options{Engine: e}, savepoint.Kind[boiler]{
			Name: "boiler", Events: savepoint.Events[boiler]{"heated": heated{}}, Unrecorded: true,
		})
		for range 5 {
			require.NoError(t, s.Go(ctx, "a", heated{1}, savepoint.Within(time.Millisecond)).Err())
		}
		heal := e.Inject(faulty.FailLoads(savepoint.ErrUnavailable))
		_, err := s.Append(ctx, "a", heated{-1})
		heal()
		require.Error(t, err)
		assert.EqualValues(t, 1, dbtest.Load(t, s, "a").Value.Gauge.n)
	})
}
