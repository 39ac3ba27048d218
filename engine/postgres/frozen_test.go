package postgres_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine/postgres"
)

// A writer freezes while it holds the shard's lock. No timeout of the server ends its session.
func TestFrozen(t *testing.T) {
	ctx, shard := t.Context(), newShard()
	e := open(t, postgres.Options{Shard: shard, Shared: true}).(*postgres.Shared)
	defer e.Close()
	limit, err := e.Setting(ctx, "idle_in_transaction_session_timeout")
	require.NoError(t, err)
	require.Equal(t, "5s", limit)
	e.EndFrozenImmediately()
	lock := fmt.Sprintf("UPDATE %q.state SET pos = pos", shard)
	for _, midRequest := range []bool{false, true} {
		frozen := administrator(t)
		_, err := frozen.Exec(ctx, fmt.Sprintf("SET application_name = 'savepoint %032x'", 1))
		require.NoError(t, err)
		if midRequest {
			p := frozen.PgConn().StartPipeline(ctx)
			p.SendQueryParams(lock, nil, nil, nil, nil)
			p.SendFlushRequest()
			require.NoError(t, p.Flush())
			_, err = p.GetResults()
		} else {
			_, err = frozen.Exec(ctx, "BEGIN;"+lock)
		}
		require.NoError(t, err)
		require.NoError(t, e.SetNote(ctx, "n", []byte("x")))
		awaitRow(t, "SELECT count(*) = 0 FROM pg_stat_activity WHERE pid = $1", frozen.PgConn().PID())
	}
}
