package postgres_test

import (
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

func TestOwnerOf_Unreachable(t *testing.T) {
	p := newProxy(t, "")
	p.away.Store(true)
	pool, err := pgxpool.New(t.Context(), p.url())
	require.NoError(t, err)
	defer pool.Close()
	_, _, err = postgres.OwnerOf(t.Context(), pool, "games")
	require.ErrorIs(t, err, engine.ErrUnavailable)
}
