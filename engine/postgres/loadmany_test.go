package postgres_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/engine/transfer"
)

// A repeated copy makes no round trip for an unchanged machine, but still compares its records.
func TestLoadMany_RepeatedCopy(t *testing.T) {
	const machines = 120
	p, shard := newProxy(t, server(t).address()), newShard()
	file, back := filepath.Join(t.TempDir(), "game.db"), filepath.Join(t.TempDir(), "back.db")
	db, s := tallies(t, openFile(t, file), savepoint.Options{})
	var acks []*savepoint.Ack
	for m := range machines {
		acks = append(acks, s.Go(t.Context(), fmt.Sprint(m), added{"x"}))
	}
	for _, ack := range acks {
		require.NoError(t, ack.Err())
	}
	require.NoError(t, db.Close())

	command := cli.Copies("", func(_ context.Context, _, _ string, write bool) (transfer.Target, error) {
		return p.open(t, postgres.Options{Shard: shard, ReadOnly: !write, Lease: time.Hour}), nil
	})
	copies := func(args ...string) string {
		var out, errs strings.Builder
		cli.Run(t.Context(), args, nil, &out, &errs, command)
		return out.String() + errs.String()
	}
	require.NoError(t, open(t, postgres.Options{Shard: shard}).Close())
	for _, args := range [][]string{{file, p.url()}, {p.url(), back}} {
		require.Contains(t, copies(args...), "both sides have")
		before := p.trips.Load()
		require.Regexp(t, "copied 0 of .*\nboth sides have", copies(args...))
		require.Less(t, p.trips.Load()-before, int64(2*machines), "about a hundred do not depend on the machines")
	}
	execute(t, shard, "UPDATE @.events SET crc = ~crc WHERE number = 7")
	require.Contains(t, copies(file, p.url()), "checksum")
	execute(t, shard, "DELETE FROM @.events WHERE number = 7")
	require.Contains(t, copies(file, p.url()), "the digests differ")
}

// After a lost connection, LoadMany continues in the same machine, unless that has changed.
func TestLoadMany_LostConnection(t *testing.T) {
	const events = 24 // more MiB than the buffers of a socket hold
	ctx, admin, shard := t.Context(), administrator(t), newShard()
	e := open(t, postgres.Options{Shard: shard}).(*postgres.Owned)
	defer e.Close()
	var want, have []uint64
	for seq := range uint64(events) {
		w := appendTo("m", seq, 1)
		w.Events[0].Bytes = make([]byte, 1<<20)
		require.NoError(t, commit(ctx, e, w))
		want = append(want, w.Seq)
	}
	keys := []string{"m", "missing"}
	var others []engine.Write
	for m := range 520 { // more than a page
		key := fmt.Sprintf("n%03d", m)
		keys = append(keys, key)
		others = append(others, appendTo(key, 0, 1))
		want = append(want, 1)
	}
	require.NoError(t, commit(ctx, e, others...))
	interrupted := func(keys []string, meanwhile ...engine.Write) error {
		have = nil
		return e.LoadMany(ctx, keys, true, func(it engine.Item) error {
			if have = append(have, it.Seq); len(have) == 1 {
				ended, err := admin.Exec(ctx, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE state = 'active' AND query LIKE $1", "SELECT m.key, x.*%"+shard+"%")
				require.NoError(t, err)
				require.EqualValues(t, 1, ended.RowsAffected())
				for _, w := range meanwhile {
					require.NoError(t, commit(ctx, e, w))
				}
			}
			return it.Err
		}, func(_ string, h engine.Head, _ uint32, _ uint64) error { return h.Err })
	}
	require.NoError(t, interrupted(keys))
	require.Equal(t, want, have)
	trim := engine.Write{Machine: "m", Expect: events, Seq: events, TrimTo: 1, Token: [16]byte{'t'}}
	require.ErrorIs(t, interrupted(keys, trim), engine.ErrChanged)
	require.ErrorIs(t, interrupted(keys[:1], engine.Write{Machine: "m", Expect: events, Purge: true}), engine.ErrChanged)
}
