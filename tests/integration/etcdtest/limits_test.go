package etcdtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
	"github.com/liap-tui/savepoint/keystore"
)

// Redact works on a game with more records and snapshots than a transaction has operations.
func TestLimits_Redact(t *testing.T) {
	t.Parallel()
	ctx, client, opt := t.Context(), connect(t, single.addr), etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1))}
	db, rooms := openRooms(t, openOn(t, client, opt))
	defer db.Close()
	moves := slices.Repeat([]string{"move"}, 150)
	moves[1], moves[148] = "a secret", "a secret"
	for i, move := range moves {
		_, err := rooms.Append(ctx, "g", moved{move})
		require.NoError(t, err)
		_, err = rooms.Snapshot(ctx, "g", savepoint.Tag("n", fmt.Sprint(i)))
		require.NoError(t, err)
	}
	require.NoError(t, rooms.Redact(ctx, "g", []uint64{2, 149}, func(r *savepoint.Record[room]) error {
		r.Event = moved{"move"}
		return nil
	}))
	state, err := rooms.Load(ctx, "g")
	require.NoError(t, err)
	require.Equal(t, slices.Repeat([]string{"move"}, 150), state.Value.Moves)
	rep, err := rooms.Verify(ctx, "g")
	require.NoError(t, err)
	require.Empty(t, rep.Divergences)
	page, err := rooms.Query(ctx, savepoint.Query{Limit: 200})
	require.NoError(t, err)
	require.Len(t, page.Records, 150)
	all, err := client.Get(ctx, opt.Shard+"\x00", clientv3.WithPrefix())
	require.NoError(t, err)
	for _, kv := range all.Kvs {
		require.NotContains(t, string(kv.Value), "a secret", "%q", kv.Key)
	}
}

type board struct{ Notice string }

type pinned struct{ Text string }

func (e pinned) Apply(b *board, _ savepoint.Meta) error {
	b.Notice = e.Text
	return nil
}

// A redaction leaves the blocks that it does not change, so the log may be larger than a write.
func TestLimits_RedactLongLog(t *testing.T) {
	t.Parallel()
	var scattered []uint64
	for seq := uint64(1); seq < 420; seq += 6 {
		scattered = append(scattered, seq)
	}
	for name, c := range map[string]struct {
		moves, size int
		secrets     []uint64
		erasable    bool
	}{
		"large":     {60, 20_000, []uint64{2, 30, 31, 58}, false},
		"erasable":  {60, 20_000, []uint64{60}, true},
		"scattered": {420, 10, scattered, false},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, client, opt := t.Context(), connect(t, single.addr), etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1))}
			o := &savepoint.Options{Engine: openOn(t, client, opt)}
			if c.erasable {
				o.KeyStore = keystore.Dir(t.TempDir())
			}
			db, err := savepoint.Open("boards", o)
			require.NoError(t, err)
			defer db.Close()
			boards, err := savepoint.Register(db, savepoint.Kind[board]{
				Name: "board", Events: savepoint.Events[board]{"pinned": pinned{}}, Recorded: true, Erasable: c.erasable,
			})
			require.NoError(t, err)
			var want []savepoint.Event[board]
			for range c.moves / 3 { // Each write is a block.
				_, err := boards.Update(ctx, "g", func(m *savepoint.Machine[board]) error {
					for range 3 {
						ev := pinned{strings.Repeat(fmt.Sprint(len(want)%10), c.size)}
						want = append(want, ev)
						if slices.Contains(c.secrets, uint64(len(want))) {
							ev = pinned{"a secret"}
							want[len(want)-1] = pinned{"gone"}
						}
						require.NoError(t, m.Append(ev))
					}
					return nil
				})
				require.NoError(t, err)
			}
			require.NoError(t, boards.Redact(ctx, "g", c.secrets, func(r *savepoint.Record[board]) error {
				r.Event = pinned{"gone"}
				return nil
			}))
			page, err := boards.Query(ctx, savepoint.Query{Limit: 500})
			require.NoError(t, err)
			require.Len(t, page.Records, c.moves)
			for _, r := range page.Records {
				require.True(t, want[r.Seq-1] == r.Event, "record %d", r.Seq)
			}
			rep, err := boards.Verify(ctx, "g")
			require.NoError(t, err)
			require.Empty(t, rep.Divergences)
			all, err := client.Get(ctx, opt.Shard+"\x00", clientv3.WithPrefix())
			require.NoError(t, err)
			for _, kv := range all.Kvs {
				require.False(t, strings.Contains(string(kv.Value), "a secret"), "%q", kv.Key)
			}
		})
	}
}

// RetentionPolicy.PurgeAfter queues many purges at once, each as a step of its own.
func TestLimits_Purges(t *testing.T) {
	t.Parallel()
	e := openOn(t, connect(t, single.addr), sharedShard())
	for _, c := range []struct {
		write engine.Write
		left  int64
	}{{engine.Write{Seq: 1, Events: []engine.Event{{}}}, 300}, {engine.Write{Expect: 1, Purge: true}, 0}} {
		steps, out := make([]engine.Step, 300), make([]engine.Result, 300)
		for i := range steps {
			c.write.Machine = fmt.Sprintf("%01024d", i)
			steps[i].Writes = []engine.Write{c.write}
		}
		require.NoError(t, e.Commit(t.Context(), steps, out))
		for _, r := range out {
			require.NoError(t, r.Err)
		}
		size, err := e.Size(t.Context())
		require.NoError(t, err)
		require.Equal(t, c.left, size.Machines)
	}
}

// A redaction that exceeds the cluster's request size changes nothing, and names the remedy.
func TestLimits_RedactTooLarge(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db, err := savepoint.Open("chats", &savepoint.Options{Engine: openOn(t, connect(t, single.addr), etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1))})})
	require.NoError(t, err)
	defer db.Close()
	chats, err := savepoint.Register(db, savepoint.Kind[chat]{Name: "chat", Events: savepoint.Events[chat]{"posted": posted{}}, Unrecorded: true})
	require.NoError(t, err)
	random := rand.NewChaCha8([32]byte{})
	for range 9 {
		picture := make([]byte, 200_000)
		random.Read(picture)
		_, err := chats.Append(ctx, "g", posted{picture})
		require.NoError(t, err)
	}
	erase := func(r *savepoint.Record[chat]) error { r.Event = posted{}; return nil }
	blur := func(r *savepoint.Record[chat]) error { r.Event = posted{make([]byte, 200_000)}; return nil }
	err = chats.Redact(ctx, "g", []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9}, blur)
	require.ErrorIs(t, err, savepoint.ErrTooLarge)
	require.ErrorContains(t, err, "MaxRequestBytes")
	require.ErrorContains(t, err, "fewer records")
	require.NoError(t, chats.Redact(ctx, "g", []uint64{9}, erase))
	state, err := chats.Load(ctx, "g")
	require.NoError(t, err)
	require.Equal(t, 8*200_000, state.Value.Bytes)
}

type chat struct{ Bytes int }

type posted struct{ Picture []byte }

func (p posted) Apply(c *chat, _ savepoint.Meta) error { c.Bytes += len(p.Picture); return nil }
