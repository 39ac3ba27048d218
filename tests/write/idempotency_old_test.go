package write_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// A till is the machine "t", which takes orders with keys.
type till struct {
	*savepoint.Store[tally.State]
	t *testing.T
}

func useTill(t *testing.T, at dbtest.Place, fn func(till)) {
	k := tally.Kind("till", savepoint.EventSourced, savepoint.SnapshotPolicy{})
	k.Unrecorded = false
	dbtest.UseWith(t, at, savepoint.Options{NoVerify: true}, k, func(s *savepoint.Store[tally.State]) { fn(till{s, t}) })
}

func orderKey(n int) savepoint.WriteOption { return savepoint.Key(fmt.Sprint("order-", n)) }

// take stores the orders from first to last, none of which may be a repeat.
func (c till) take(first, last int, opts ...savepoint.WriteOption) {
	var acks []*savepoint.Ack
	for n := first; n <= last; n++ {
		acks = append(acks, c.Go(c.t.Context(), "t", tally.Added{N: 1}, append(opts, orderKey(n))...))
	}
	for _, ack := range acks {
		require.NoError(c.t, ack.Err())
		require.False(c.t, ack.Head().Repeated)
	}
}

// repeat sends orders again. Order n must be answered with the seq n+offset.
func (c till) repeat(first, last, step, offset int) {
	c.t.Helper()
	for n := first; n <= last; n += step {
		h, err := c.Append(c.t.Context(), "t", tally.Added{N: 1}, orderKey(n))
		require.NoError(c.t, err)
		require.True(c.t, h.Repeated, n)
		require.EqualValues(c.t, n+offset, h.Seq)
	}
}

func keyNotes(t *testing.T, e engine.Engine) []string {
	names, err := e.Notes(t.Context())
	require.NoError(t, err)
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "keys/") })
}

// The sizes lie around those at which keys leave the memory, are stored, and fill the first note.
func TestKey_HoldsAsLongAsItsRecord(t *testing.T) {
	dbtest.OnEachPlace(t, func(t *testing.T, at dbtest.Place) {
		taken := 0
		for _, size := range []int{256, 257, 258, 1100, 1300, 3500} {
			useTill(t, at, func(c till) {
				c.repeat(1, taken, 1+taken/300, 0)
				c.take(taken+1, size)
				c.repeat(1, size, 1+size/300, 0)
			})
			taken = size
		}
		useTill(t, at, func(c till) {
			_, err := c.Append(t.Context(), "t", tally.Added{N: 2}, orderKey(1))
			assert.ErrorIs(t, err, savepoint.ErrKeyReused)
			dbtest.Must(t)(c.Compact(t.Context(), "t", savepoint.AtSeq(1000)))
			c.repeat(1001, taken, 7, 0)
			c.take(1000, 1000)
		})
	})
}

func TestKey_OldOnesOfUpdatesAndDeletes(t *testing.T) {
	at, ctx := dbtest.Somewhere(t), t.Context()
	twice := func(m *savepoint.Machine[tally.State]) error { return m.Append(tally.Added{N: 1}, tally.Added{N: 1}) }
	others := func(c till) {
		h, err := c.Delete(ctx, "t", savepoint.Key("close"))
		require.NoError(t, err)
		assert.EqualValues(t, 301, h.Seq)
		h, err = c.Update(ctx, "t", twice, savepoint.Key("update"), savepoint.By("ann"))
		require.NoError(t, err)
		assert.EqualValues(t, 304, h.Seq) // Record 302 creates the machine again.
		require.NoError(t, c.DB().Update(ctx, func(tx *savepoint.Tx) error {
			m, err := c.In(tx, "t")
			if err != nil {
				return err
			}
			return twice(m)
		}, savepoint.Key("trade")))
	}
	check := func(c till) {
		others(c)
		c.repeat(1, 1500, 11, 306)
		_, err := c.Update(ctx, "t", twice, savepoint.Key("update"), savepoint.By("bob"))
		assert.ErrorIs(t, err, savepoint.ErrKeyReused)
		assert.EqualValues(t, 1504, dbtest.Load(t, c.Store, "t").Value.Sum)
	}
	useTill(t, at, func(c till) {
		c.take(1, 300)
		others(c)
		c.take(1, 700) // The deletion has freed these keys.
		bridge.Of(c.DB()).EvictAll()
		c.take(701, 1500)
		check(c)
	})
	useTill(t, at, check)
}

// An earlier release stores no index, and a restore or a salvage may leave any part of it behind.
func TestKey_DoesNotDependOnItsIndex(t *testing.T) {
	e := faulty.NewMemory(faulty.KeepOpen())
	at, ctx := dbtest.OnEngine(e), t.Context()
	useTill(t, at, func(c till) { c.take(1, 3600) })
	useTill(t, at, func(c till) { c.take(3601, 3601) })
	for name, harm := range map[string]func(notes []string) error{
		"no root":      func(notes []string) error { return e.SetNote(ctx, notes[0], nil) },
		"no child":     func(notes []string) error { return e.SetNote(ctx, notes[1], nil) },
		"a wrong note": func(notes []string) error { return e.SetNote(ctx, notes[1], []byte("?")) },
	} {
		notes := keyNotes(t, e)
		require.Greater(t, len(notes), 1, name)
		require.NoError(t, harm(notes))
		useTill(t, at, func(c till) { c.repeat(1, 3601, 13, 0) })
	}

	// A purge by an earlier release leaves the index, which says nothing about the next machine.
	old := map[string][]byte{}
	for _, name := range keyNotes(t, e) {
		old[name] = dbtest.Succeeds[[]byte](t)(e.Note(ctx, name))
	}
	useTill(t, at, func(c till) { require.NoError(t, c.Purge(ctx, "t")) })
	assert.Empty(t, keyNotes(t, e))
	useTill(t, at, func(c till) { c.take(10_001, 14_000) })
	for name, value := range old {
		require.NoError(t, e.SetNote(ctx, name, value))
	}
	useTill(t, at, func(c till) { c.repeat(10_001, 14_000, 13, -10_000) })
	useTill(t, at, func(c till) { dbtest.Must(t)(c.Compact(ctx, "t", savepoint.Latest())) })
	assert.Empty(t, keyNotes(t, e))
}

func TestKey_OldOnesAfterARedaction(t *testing.T) {
	e := faulty.NewMemory(faulty.KeepOpen())
	at := dbtest.OnEngine(e)
	useTill(t, at, func(c till) {
		c.take(1, 1300)
		c.take(1301, 1310, savepoint.By("ann"))
		dbtest.Must(t)(c.Snapshot(t.Context(), "t"))
	})
	require.NotEmpty(t, keyNotes(t, e))
	useTill(t, at, func(c till) {
		require.NoError(t, c.Redact(t.Context(), "t", []uint64{1302, 1305}, func(r *savepoint.Record[tally.State]) error {
			r.Actor = ""
			return nil
		}))
	})
	assert.Empty(t, keyNotes(t, e))
	useTill(t, at, func(c till) {
		c.repeat(1, 1300, 13, 0)
		c.take(1302, 1302)
	})
}

func TestKey_CostDoesNotGrowWithAge(t *testing.T) {
	var items, notes atomic.Int64
	at := dbtest.OnEngine(faulty.NewMemory(faulty.KeepOpen(), faulty.Fault{
		Before: func(c faulty.Call) error {
			if c.Method == "Note" {
				notes.Add(1)
			}
			return nil
		},
		Load: func(c faulty.Load) (engine.Head, error) {
			yield := c.Yield
			c.Yield = func(it engine.Item) error {
				items.Add(1)
				return yield(it)
			}
			return c.Run()
		},
	}))
	taken := 0
	for _, size := range []int{100, 20_000} {
		useTill(t, at, func(c till) { c.take(taken+1, size) })
		useTill(t, at, func(c till) { c.take(size+1, size+1) }) // The index catches up with the burst.
		useTill(t, at, func(c till) {
			dbtest.Load(t, c.Store, "t")
			items.Store(0)
			notes.Store(0)
			c.take(size+2, size+101)
			if size < 256 {
				assert.Zero(t, items.Load())
				assert.Less(t, notes.Load(), int64(20), "background work may read some")
				return
			}
			assert.Less(t, items.Load(), int64(1100))
			assert.Less(t, notes.Load(), int64(100*3))
			assert.Less(t, dbtest.CacheStats(c.DB()).Bytes, int64(150<<10))
		})
		taken = size + 101
	}
}
