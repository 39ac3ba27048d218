package tally

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
)

// OpenFaulty opens a database on f and registers a kind. The caller closes it.
func OpenFaulty(t testing.TB, f *faulty.Engine, o savepoint.Options, k savepoint.Kind[State]) (*savepoint.DB, *savepoint.Store[State]) {
	t.Helper()
	o.Engine = f
	db, err := savepoint.Open("faulty", &o)
	require.NoError(t, err)
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	return db, s
}

// OpenOn opens a database on an engine, and registers a Hybrid kind with NoPolicy. The database is
// shut down when the test ends.
func OpenOn(t *testing.T, e engine.Engine, o savepoint.Options) (*savepoint.DB, *savepoint.Store[State]) {
	t.Helper()
	o.Engine = e
	db, err := savepoint.Open("store", &o)
	require.NoError(t, err)
	t.Cleanup(func() { // the engines of these tests may fail, or never answer
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = db.Shutdown(ctx)
	})
	s, err := savepoint.Register(db, Kind("tally", savepoint.Hybrid, NoPolicy))
	require.NoError(t, err)
	return db, s
}

// Add appends n events, numbered from 0.
func Add(t testing.TB, s *savepoint.Store[State], id string, n int) {
	t.Helper()
	for i := range n {
		_, err := s.Append(context.Background(), id, Added{N: int64(i)})
		require.NoError(t, err)
	}
}
