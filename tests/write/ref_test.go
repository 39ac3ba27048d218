//go:build slow

package write_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// TestRef_SurvivesTheMachine uses one Ref while its machine is created, evicted, deleted,
// recreated, purged and recovered. Each call must behave like the Store's method for that ID.
func TestRef_SurvivesTheMachine(t *testing.T) {
	db := dbtest.Open(t, dbtest.Engines["file"](t), nil)
	s := table.Register(t, db)
	ctx, g := t.Context(), s.Ref("g-42")
	same := func(want uint64) {
		t.Helper()
		byID, err := s.Load(ctx, "g-42")
		require.NoError(t, err)
		st, err := g.Load(ctx)
		require.NoError(t, err)
		assert.Equal(t, byID, st)
		assert.Equal(t, want, st.Seq)
		require.NoError(t, g.View(ctx, func(live *savepoint.State[table.State]) error {
			assert.Equal(t, byID, *live)
			return nil
		}))
	}
	_, err := g.Load(ctx)
	require.ErrorIs(t, err, savepoint.ErrNotFound)
	require.ErrorIs(t, g.View(ctx, func(*savepoint.State[table.State]) error { return nil }), savepoint.ErrNotFound)
	_, err = g.Append(ctx, &table.Noted{Text: "first"}, savepoint.By("ann"), savepoint.IfSeq(0))
	require.NoError(t, err)
	same(1)
	bridge.Of(db).EvictAll()
	require.Zero(t, dbtest.CacheStats(db).Live)
	_, err = g.Append(ctx, &table.Noted{Text: "after it was evicted"})
	require.NoError(t, err)
	same(2)
	require.NoError(t, g.Go(ctx, &table.Noted{Text: "third"}).Err())
	_, err = g.Update(ctx, func(m *savepoint.Machine[table.State]) error {
		assert.Equal(t, "g-42", m.ID())
		return m.Append(&table.Noted{Text: "fourth"}, &table.Noted{Text: "fifth"})
	}, savepoint.IfSeq(3))
	require.NoError(t, err)
	require.NoError(t, g.GoUpdate(ctx, func(m *savepoint.Machine[table.State]) error { return m.Append(&table.Noted{Text: "sixth"}) }).Err())
	same(6)
	past, err := g.At(ctx, savepoint.AtSeq(1))
	require.NoError(t, err)
	assert.Equal(t, "first by ann", past.Value.Note)

	_, err = s.Delete(ctx, "g-42")
	require.NoError(t, err)
	_, err = g.Load(ctx)
	require.ErrorIs(t, err, savepoint.ErrDeleted)
	_, err = g.Append(ctx, &table.Noted{Text: "another life"})
	require.NoError(t, err)
	same(9) // the deletion and the recreation are records too
	require.NoError(t, s.Purge(ctx, "g-42"))
	_, err = g.Load(ctx)
	require.ErrorIs(t, err, savepoint.ErrNotFound)
	for range 3 {
		_, err = g.Append(ctx, &table.Noted{Text: "again"})
		require.NoError(t, err)
	}
	same(3)
	_, err = s.Recover(ctx, "g-42", savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
	require.NoError(t, err)
	same(4)

	_, err = s.Ref("bad\x00id").Append(ctx, &table.Noted{})
	require.ErrorIs(t, err, savepoint.ErrBadID)
	require.ErrorIs(t, s.Ref("").View(ctx, func(*savepoint.State[table.State]) error { return nil }), savepoint.ErrBadID)
	require.NoError(t, db.Close())
	_, err = g.Append(ctx, &table.Noted{Text: "too late"})
	require.ErrorIs(t, err, savepoint.ErrClosed)
}

// TestRef_Stress writes to twenty machines from several goroutines, through shared Refs and by ID,
// while a cache of five constantly evicts them. Each write must get its own seq, and none may be
// lost.
func TestRef_Stress(t *testing.T) {
	const machines, writers, each = 20, 8, 150
	db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{Cache: savepoint.CacheOptions{Machines: 5}})
	s := table.Register(t, db)
	refs := make([]savepoint.Ref[table.State], machines)
	for i := range refs {
		refs[i] = s.Ref(fmt.Sprint("g-", i))
	}
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			for n := range each {
				i, ev := (n*7+w)%machines, &table.Noted{Text: "x"}
				var err error
				if (n+w)%4 == 0 {
					_, err = s.Append(context.Background(), fmt.Sprint("g-", i), ev)
				} else {
					_, err = refs[i].Append(context.Background(), ev)
				}
				assert.NoError(t, err)
			}
		})
	}
	all.Wait()
	assert.NotZero(t, dbtest.CacheStats(db).Evicted)
	var sum uint64
	for _, g := range refs {
		st, err := g.Load(t.Context())
		require.NoError(t, err)
		sum += st.Seq
	}
	assert.EqualValues(t, writers*each, sum)
}

// TestRef_TimesNeverGoBack appends to one machine from many goroutines. Record times must never
// decrease, even though a write reads the clock before it locks the machine.
func TestRef_TimesNeverGoBack(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, nil)
	s := table.Register(t, db)
	g := s.Ref("g-1")
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 400 {
				g.Go(context.Background(), &table.Noted{Text: "x"})
			}
		})
	}
	all.Wait()
	last := savepoint.Meta{}
	for rec, err := range s.Events(t.Context(), "g-1", savepoint.EventRange{}) {
		require.NoError(t, err)
		require.False(t, rec.Time.Before(last.Time), "record %d has time %v, and the one before it %v", rec.Seq, rec.Time, last.Time)
		last = rec.Meta
	}
	assert.EqualValues(t, 3200, last.Seq)
}
