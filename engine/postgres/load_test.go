package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// tally is the state of the machines that the tests write to.
type tally struct {
	N    int
	Last string
}

type added struct{ What string }

func (a added) Apply(t *tally, _ savepoint.Meta) error {
	t.N++
	t.Last = a.What
	return nil
}

// tallies opens a database on an engine, and registers the kind tally.
func tallies(t testing.TB, e engine.Engine, o savepoint.Options) (*savepoint.DB, *savepoint.Store[tally]) {
	t.Helper()
	o.Engine = e
	db, err := savepoint.Open("postgres", &o)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	s, err := savepoint.Register(db, savepoint.Kind[tally]{Name: "tally", Events: savepoint.Events[tally]{"added": added{}}, Unrecorded: true})
	require.NoError(t, err)
	return db, s
}

// writers are goroutines that each append to their own machine and record the results.
type writers struct {
	store  *savepoint.Store[tally]
	acked  atomic.Int64
	many   chan struct{} // signaled after every 200 acknowledged writes
	end    atomic.Bool
	each   [64]writer
	failed func(err error) bool // reports whether an error is expected
}

type writer struct {
	acked   []string
	refused []string
	doubt   map[string]bool
}

// run lets all writers append until during returns.
func (w *writers) run(t *testing.T, during func()) {
	w.many = make(chan struct{}, 1)
	var wg sync.WaitGroup
	for i := range w.each {
		me := &w.each[i]
		me.doubt = map[string]bool{}
		wg.Go(func() {
			for n := 0; !w.end.Load(); n++ {
				what := fmt.Sprint(i, "-", n)
				_, err := w.store.Append(context.Background(), fmt.Sprint("m", i), added{what})
				switch {
				case err == nil:
					me.acked = append(me.acked, what)
					if w.acked.Add(1)%200 == 0 {
						select {
						case w.many <- struct{}{}:
						default:
						}
					}
				case w.failed == nil || !w.failed(err):
					assert.NoError(t, err)
					return
				case errors.Is(err, savepoint.ErrInDoubt):
					me.doubt[what] = true
				default:
					me.refused = append(me.refused, what)
				}
			}
		})
	}
	go func() { // unblocks the test if all writers have failed
		wg.Wait()
		close(w.many)
	}()
	during()
	w.end.Store(true)
	wg.Wait()
}

// requireStored compares the contents of the shard with the results of the writers. Acknowledged
// writes must be stored exactly once and in order. Of the others, only those in doubt may be
// stored.
func (w *writers) requireStored(t *testing.T, shard string) {
	t.Helper()
	e := open(t, postgres.Options{Shard: shard, ReadOnly: true}).(*postgres.Shared)
	records := uint64(0)
	last, err := e.Feed(t.Context(), 0, 0, func(r engine.Record) error {
		records++
		require.Equal(t, records, r.Pos, "the positions have no holes")
		return r.Err
	})
	require.NoError(t, err)
	require.Equal(t, records, last)
	_, s := tallies(t, e, savepoint.Options{ReadOnly: true, Shared: true})
	refused, doubt := 0, 0
	for i := range w.each {
		me, id := &w.each[i], fmt.Sprint("m", i)
		refused, doubt = refused+len(me.refused), doubt+len(me.doubt)
		var stored []string
		for r, err := range s.Events(t.Context(), id, savepoint.EventRange{}) {
			require.NoError(t, err)
			if what := r.Event.(added).What; !me.doubt[what] {
				stored = append(stored, what)
			}
		}
		require.Equal(t, me.acked, stored, "machine %s", id)
		_, err := s.Verify(t.Context(), id)
		require.NoError(t, err)
	}
	t.Logf("%d acknowledged, %d refused, %d in doubt", w.acked.Load(), refused, doubt)
}
