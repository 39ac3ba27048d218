package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

func TestPassword(t *testing.T) {
	ctx, c, shard := t.Context(), server(t), newShard()
	execute(t, shard, "CREATE ROLE @ LOGIN PASSWORD 'first'; CREATE SCHEMA @ AUTHORIZATION @; SET ROLE @;"+postgres.FirstMigration()+"UPDATE @.state SET format = 1")
	path, url := filepath.Join(c.data(), "pg_hba.conf"), c.urlAs(shard, "postgres", "")
	rules, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, fmt.Appendf(nil, "host all %q 127.0.0.1/32 password\n%s", shard, rules), 0o600))
	execute(t, shard, "SELECT pg_reload_conf()")
	require.Eventually(t, func() bool {
		conn, err := pgx.Connect(ctx, url)
		if err == nil {
			conn.Close(ctx)
		}
		return err != nil
	}, time.Minute, time.Millisecond)

	var token atomic.Value
	token.Store("first")
	o := postgres.Options{Shard: shard, Shared: true, Password: postgres.PasswordFunc(func(context.Context) (string, error) { return token.Load().(string), nil })}
	e, err := postgres.Open(ctx, url, o)
	require.NoError(t, err)
	defer e.Close()
	awaitUpgrade(t, shard)

	// The shared connections must not keep the source of an engine that is gone.
	broken := errors.New("no token")
	o.Password = postgres.PasswordFunc(func(context.Context) (string, error) { return "", broken })
	_, err = postgres.Open(ctx, url, o)
	require.ErrorIs(t, err, broken)
	require.ErrorIs(t, err, engine.ErrUnavailable)

	execute(t, shard, "ALTER ROLE @ PASSWORD 'second'")
	token.Store("second")
	endAll(t, administrator(t))
	require.NoError(t, e.SetNote(ctx, "n", []byte("x")))
	_, err = e.Note(ctx, "n")
	require.NoError(t, err)
	go e.(engine.Listener).Listen(ctx, func(string) {})
	awaitRow(t, fmt.Sprintf("SELECT listened > now() FROM %q.state", shard))
}

func TestPassword_NotInErrors(t *testing.T) {
	p := newProxy(t, "")
	p.away.Store(true)
	t.Setenv("PGHOST", "127.0.0.1")
	t.Setenv("PGPORT", fmt.Sprint(p.port()))
	for _, url := range []string{
		"postgres://game:secret@HOST/games",
		"postgres://game:secret@HOST/games?sslmode=wrong",
		"postgres://game:secret%zz@HOST/games",
		"postgres://game:secret/secret@HOST/games",
		"postgres://game:my@secret@HOST/games",
		"postgres://HOST/secret@HOST/games", // The role and the password's start look like an address.
		"postgres://HOST/games?password=my&secret",
		"postgress://game:secret@HOST/games?sslmode=disable",
		"password = secret port=wrong",
		"password=my secret",
	} {
		_, err := postgres.Open(t.Context(), strings.ReplaceAll(url, "HOST", p.Addr().String()), postgres.Options{})
		require.Error(t, err, url)
		require.NotContains(t, err.Error(), "secret", url)
	}
}
