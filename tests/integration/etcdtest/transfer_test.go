package etcdtest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/engine/etcd"
	"github.com/liap-tui/savepoint/engine/transfer"
)

// TestTransfer copies a file to a shard, continues to write there, and copies the shard to a new
// file. One machine is so large that its records need several transactions.
func TestTransfer(t *testing.T) {
	t.Parallel()
	ctx, client, opt := t.Context(), connect(t, single.addr), etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1))}
	file := func(path string) transfer.Source {
		e, err := bolt.Open(path, nil)
		require.NoError(t, err)
		return e
	}
	shard := func() transfer.Source {
		e, err := etcd.Open(ctx, client, opt)
		require.NoError(t, err)
		return e
	}
	copied := func(from, to transfer.Source) {
		_, err := transfer.Copy(ctx, from, to, nil)
		require.NoError(t, err)
		want, err := transfer.Digest(ctx, from)
		require.NoError(t, err)
		have, err := transfer.Digest(ctx, to)
		require.NoError(t, err)
		require.Equal(t, want, have)
		require.NoError(t, from.Close())
		require.NoError(t, to.Close())
	}
	path := filepath.Join(t.TempDir(), "rooms.db")
	db, rooms := openRooms(t, file(path))
	for n := range 300 {
		_, err := rooms.Append(ctx, fmt.Sprint("room ", n%3), moved{fmt.Sprint(n)})
		require.NoError(t, err)
	}
	for range 3 {
		_, err := rooms.Append(ctx, "long moves", moved{strings.Repeat("x", 300_000)})
		require.NoError(t, err)
	}
	_, err := rooms.Compact(ctx, "room 1", savepoint.AtSeq(20))
	require.NoError(t, err)
	require.NoError(t, rooms.Purge(ctx, "room 2"))
	require.NoError(t, db.SaveFeedPos(ctx, "reader", 200))
	require.NoError(t, db.Close())
	copied(file(path), shard())

	db, rooms = openRooms(t, shard())
	pos, err := db.FeedPos(ctx, "reader")
	require.NoError(t, err, "the readers of the feed continue")
	require.EqualValues(t, 200, pos)
	_, err = rooms.Append(ctx, "room 0", moved{"in the shard"})
	require.NoError(t, err)
	require.NoError(t, db.Close())

	back := filepath.Join(t.TempDir(), "back.db")
	copied(shard(), file(back))
	db, rooms = openRooms(t, file(back))
	defer func() { require.NoError(t, db.Close()) }()
	state, err := rooms.Load(ctx, "room 0")
	require.NoError(t, err)
	require.Equal(t, "in the shard", state.Value.Moves[100])

	// The shard has a move of its own, so only Overwrite replaces it.
	from, to := file(path), shard()
	_, err = transfer.Copy(ctx, from, to, nil)
	require.ErrorIs(t, err, transfer.ErrNotCopy)
	_, err = transfer.Overwrite(ctx, from, to, nil)
	require.NoError(t, err)
	feed := func(e transfer.Source) (positions []uint64) {
		last, err := e.Feed(ctx, 0, 0, func(r engine.Record) error {
			if r.Err == nil {
				positions = append(positions, r.Pos)
			}
			return nil
		})
		require.NoError(t, err)
		return append(positions, last)
	}
	require.Equal(t, feed(from), feed(to))
	copied(from, to)
}
