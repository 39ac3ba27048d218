package postgres_test

import (
	"context"
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// TestOpen_Refuses checks that Open rejects unusable URLs, options and schemas, with an error that
// explains the problem and what to do.
func TestOpen_Refuses(t *testing.T) {
	c, admin := server(t), administrator(t)
	for _, sql := range []string{`CREATE SCHEMA foreigner`, `CREATE TABLE foreigner.events (a int)`, `CREATE SCHEMA other`, `CREATE TABLE other.state (a int)`, `CREATE ROLE nobody LOGIN`} {
		_, err := admin.Exec(t.Context(), sql)
		require.NoError(t, err)
	}
	free := newProxy(t, "")
	free.Close()
	for name, x := range map[string]struct {
		url  string
		o    postgres.Options
		is   error
		says string
	}{
		"no URL":                {"what is this", postgres.Options{}, nil, "parse"},
		"no server listens":     {fmt.Sprintf("postgres://savepoint@127.0.0.1:%d/postgres", free.port()), postgres.Options{}, engine.ErrUnavailable, "refused"},
		"no such database":      {c.urlAs("savepoint", "nowhere", ""), postgres.Options{}, nil, `"nowhere" does not exist`},
		"no such role":          {c.urlAs("me", "postgres", ""), postgres.Options{}, nil, `"me" does not exist`},
		"no rights":             {c.urlAs("nobody", "postgres", ""), postgres.Options{}, fs.ErrPermission, "the role needs"},
		"tables of others":      {c.url(""), postgres.Options{Shard: "foreigner"}, engine.ErrForeign, `"foreigner"`},
		"another table state":   {c.url(""), postgres.Options{Shard: "other"}, engine.ErrForeign, `"other"`},
		"nothing to read":       {c.url(""), postgres.Options{Shard: "new", ReadOnly: true}, fs.ErrNotExist, "has never been opened for writing"},
		"loses what is written": {c.url("&synchronous_commit=off"), postgres.Options{}, nil, "synchronous_commit = off"},
		"name too long":         {c.url(""), postgres.Options{Shard: fmt.Sprintf("%064d", 1)}, nil, "Options.Shard"},
		"$ in the name":         {c.url(""), postgres.Options{Shard: "a$b"}, nil, "Options.Shard"},
		"short lease":           {c.url(""), postgres.Options{Lease: time.Millisecond}, nil, "Options.Lease"},
		"shared and read only":  {c.url(""), postgres.Options{Shared: true, ReadOnly: true}, nil, "cannot set both Options.Shared and Options.ReadOnly"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := postgres.Open(t.Context(), x.url, x.o)
			require.ErrorContains(t, err, x.says)
			require.ErrorContains(t, err, "postgres: ")
			if x.is != nil {
				require.ErrorIs(t, err, x.is)
			}
		})
	}
	e, err := postgres.Open(t.Context(), c.url("&synchronous_commit=off"), postgres.Options{Shard: newShard(), AcceptLoss: true})
	require.NoError(t, err)
	require.NoError(t, e.Close())
}

// TestOpen_Fsync checks that Open rejects a server with fsync off, which may lose everything if its
// host fails.
func TestOpen_Fsync(t *testing.T) {
	admin := administrator(t)
	set := func(sql, want string) {
		for _, sql := range []string{sql, "SELECT pg_reload_conf()"} {
			_, err := admin.Exec(context.Background(), sql)
			require.NoError(t, err)
		}
		require.Eventually(t, func() bool {
			var is string
			return admin.QueryRow(context.Background(), "SHOW fsync").Scan(&is) == nil && is == want
		}, time.Minute, time.Millisecond)
	}
	set("ALTER SYSTEM SET fsync = off", "off")
	defer set("ALTER SYSTEM RESET fsync", "on")
	_, err := postgres.Open(t.Context(), server(t).url(""), postgres.Options{Shard: newShard()})
	require.ErrorContains(t, err, "fsync = off")
	require.ErrorContains(t, err, "hosted services")
}

// TestOpen_Role uses a role with minimal privileges: it can create a schema, but no temporary
// objects.
func TestOpen_Role(t *testing.T) {
	c, admin := server(t), administrator(t)
	for _, sql := range []string{`CREATE ROLE game LOGIN`, `GRANT CREATE ON DATABASE postgres TO game`, `REVOKE TEMPORARY ON DATABASE postgres FROM PUBLIC`} {
		_, err := admin.Exec(t.Context(), sql)
		require.NoError(t, err)
	}
	defer admin.Exec(context.Background(), `GRANT TEMPORARY ON DATABASE postgres TO PUBLIC`)
	e, err := postgres.Open(t.Context(), c.urlAs("game", "postgres", ""), postgres.Options{Shard: newShard()})
	require.NoError(t, err)
	_, s := tallies(t, e, savepoint.Options{})
	for n := range 3 {
		h, err := s.Append(t.Context(), "m", added{"x"})
		require.NoError(t, err)
		require.EqualValues(t, n+1, h.Seq)
	}
}

// TestOpen_Migrates opens a shard with a newer schema version, and then with the older one.
func TestOpen_Migrates(t *testing.T) {
	shard := newShard()
	_, s := tallies(t, open(t, postgres.Options{Shard: shard, Wait: -1}), savepoint.Options{})
	_, err := s.Append(t.Context(), "m", added{"1"})
	require.NoError(t, err)
	undo := postgres.Migrate("ALTER TABLE @.notes ADD COLUMN more text")
	defer undo()
	_, err = postgres.Open(t.Context(), server(t).url(""), postgres.Options{Shard: shard, ReadOnly: true})
	require.ErrorContains(t, err, "open it once for writing")
	next := newShard()
	for _, shard := range []string{next, next} {
		e := open(t, postgres.Options{Shard: shard})
		require.NoError(t, e.SetNote(t.Context(), "n", []byte("v")))
		require.NoError(t, e.Close())
	}
	undo()
	_, err = postgres.Open(t.Context(), server(t).url(""), postgres.Options{Shard: next})
	require.ErrorIs(t, err, engine.ErrNewer)
}

// TestFollower checks that a follower sees an owner's writes immediately, and cannot write itself.
func TestFollower(t *testing.T) {
	shard := newShard()
	_, s := tallies(t, open(t, postgres.Options{Shard: shard}), savepoint.Options{})
	_, err := s.Append(t.Context(), "m", added{"1"})
	require.NoError(t, err)
	e := open(t, postgres.Options{Shard: shard, ReadOnly: true})
	require.ErrorIs(t, e.SetNote(t.Context(), "n", []byte("v")), engine.ErrReadOnly)
	require.ErrorIs(t, e.Commit(t.Context(), []engine.Step{{Writes: []engine.Write{{Machine: "n", Seq: 1}}}}, make([]engine.Result, 1)), engine.ErrReadOnly)
	db, f := tallies(t, e, savepoint.Options{ReadOnly: true, Shared: true})
	require.ErrorIs(t, db.OpenReport().ReadOnly, savepoint.ErrReadOnly)
	_, err = f.Append(t.Context(), "m", added{"2"})
	require.ErrorIs(t, err, savepoint.ErrReadOnly)
	n := 1
	for r, err := range db.Feed(t.Context(), 0) {
		require.NoError(t, err)
		require.EqualValues(t, n, r.Seq)
		st, err := f.Load(t.Context(), "m")
		require.NoError(t, err)
		require.Equal(t, n, st.Value.N)
		if n++; n > 20 {
			break
		}
		_, err = s.Append(t.Context(), "m", added{fmt.Sprint(n)})
		require.NoError(t, err)
	}
}

// TestFollower_NotNotified uses a follower with a read-only role, which cannot ask writers to
// notify it. It must still learn of a write, by polling.
func TestFollower_NotNotified(t *testing.T) {
	c, admin, shard := server(t), administrator(t), newShard()
	e := open(t, postgres.Options{Shard: shard})
	defer e.Close()
	_, err := admin.Exec(t.Context(), fmt.Sprintf(`CREATE ROLE follower LOGIN; GRANT USAGE ON SCHEMA %[1]q TO follower; GRANT SELECT ON ALL TABLES IN SCHEMA %[1]q TO follower`, shard))
	require.NoError(t, err)
	f, err := postgres.Open(t.Context(), c.urlAs("follower", "postgres", ""), postgres.Options{Shard: shard, ReadOnly: true})
	require.NoError(t, err)
	defer f.Close()
	heard := make(chan string, 100)
	go f.(engine.Listener).Listen(t.Context(), func(machine string) { heard <- machine })
	require.Empty(t, <-heard)
	require.NoError(t, e.SetNote(t.Context(), "n", []byte("v")))
	select {
	case machine := <-heard:
		require.Empty(t, machine)
	case <-time.After(time.Minute):
		require.Fail(t, "no news")
	}
}
