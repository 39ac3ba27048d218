package postgres_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/internal/test/compat/shardtest"
)

// TestReleases_Shards checks that the dump of each release opens, is upgraded, and remains intact.
func TestReleases_Shards(t *testing.T) {
	url := server(t).url("")
	shardtest.Store{
		Name: "postgres",
		Open: func(t *testing.T) engine.Engine {
			e := open(t, postgres.Options{Shard: "compat"})
			awaitUpgrade(t, "compat")
			return e
		},
		Dump: func(t *testing.T) []byte {
			dump, err := exec.Command(filepath.Join(binaries(), "pg_dump"), "--schema=compat", "--inserts", "--no-owner", url).Output()
			require.NoError(t, err)
			return regexp.MustCompile(`(?m)^\\.*`).ReplaceAll(dump, nil) // strips psql meta-commands
		},
		Restore: func(t *testing.T, dump []byte) {
			conn, err := pgx.Connect(t.Context(), url)
			require.NoError(t, err)
			defer conn.Close(t.Context())
			_, err = conn.PgConn().Exec(t.Context(), "DROP SCHEMA IF EXISTS compat CASCADE;"+string(dump)).ReadAll()
			require.NoError(t, err)
		},
	}.Run(t, "../../testdata/compat")
}

// awaitRow waits until a query returns true.
func awaitRow(t *testing.T, sql string, args ...any) {
	t.Helper()
	admin := administrator(t)
	require.Eventually(t, func() (is bool) {
		assert.NoError(t, admin.QueryRow(t.Context(), sql, args...).Scan(&is))
		return is
	}, time.Minute, 5*time.Millisecond, sql)
}

// awaitUpgrade waits until a shard has all additions, and checks that it has kept its format.
func awaitUpgrade(t *testing.T, shard string) {
	t.Helper()
	awaitRow(t, `SELECT count(*) = 2 FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE nspname = $1 AND relname IN ('events_by_time', 'machines_by_change') AND indisvalid`, shard)
	awaitRow(t, "SELECT to_regclass(quote_ident($1) || '.savepoint_recovery') IS NOT NULL", shard)
	awaitRow(t, fmt.Sprintf("SELECT format = 1 FROM %q.state", shard))
}
