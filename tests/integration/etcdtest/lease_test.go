package etcdtest

import (
	"context"
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
	"github.com/liap-tui/savepoint/internal/test/compat/shardtest"
)

// store commits one write with one event.
func store(ctx context.Context, e engine.Engine, machine string, expect uint64) error {
	w := engine.Write{Machine: machine, Expect: expect, Seq: expect + 1, Token: [16]byte{1, byte(expect), byte(expect >> 8)}, Events: []engine.Event{{Bytes: fmt.Append(nil, machine, expect+1)}}}
	out := make([]engine.Result, 1)
	if err := e.Commit(ctx, []engine.Step{{Writes: []engine.Write{w}}}, out); err != nil {
		return err
	}
	return out[0].Err
}

// TestLease_Locked checks that a second process cannot take an owned shard, and that its error
// names the owner. After Close, the shard is available immediately.
func TestLease_Locked(t *testing.T) {
	t.Parallel()
	ctx, client := t.Context(), connect(t, single.addr)
	opt := etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1)), Addr: "10.0.0.5:7350", Wait: -1}
	_, err := etcd.OwnerOf(ctx, client, opt.Shard)
	require.ErrorIs(t, err, fs.ErrNotExist)
	e, err := etcd.Open(ctx, client, opt)
	require.NoError(t, err)
	addr, err := etcd.OwnerOf(ctx, client, opt.Shard)
	require.NoError(t, err)
	require.Equal(t, opt.Addr, addr)
	_, err = etcd.Open(ctx, client, opt)
	require.ErrorIs(t, err, engine.ErrLocked)
	require.ErrorContains(t, err, opt.Addr)
	shared := opt
	shared.Shared = true
	_, err = etcd.Open(ctx, client, shared)
	require.ErrorIs(t, err, engine.ErrLocked)

	reader := etcd.Options{Shard: opt.Shard, ReadOnly: true}
	r, err := etcd.Open(ctx, client, reader)
	require.NoError(t, err)
	defer r.Close()
	require.NoError(t, store(ctx, e, "a", 0))
	h, err := r.Load(ctx, "a", engine.LoadRange{}, nil)
	require.NoError(t, err)
	require.Equal(t, uint64(1), h.Seq)
	require.ErrorIs(t, store(ctx, r, "a", 1), engine.ErrReadOnly)
	require.NoError(t, e.Close())
	addr, err = etcd.OwnerOf(ctx, client, opt.Shard)
	require.NoError(t, err)
	require.Empty(t, addr, "it has no owner")
	e, err = etcd.Open(ctx, client, opt)
	require.NoError(t, err)
	require.NoError(t, e.Close())
	reader.Shard = "it was never created"
	_, err = etcd.Open(ctx, client, reader)
	require.ErrorContains(t, err, "does not exist")
}

// TestLease_Over checks that a disconnected owner does not trust its cache. After it reconnects, it
// owns the shard again even though its lease has expired, provided that no other process has taken
// it.
func TestLease_Over(t *testing.T) {
	t.Parallel()
	o := &opener{T: t}
	e := o.open(t, etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1)), Lease: 2 * time.Second})
	defer e.Close()
	owner := e.(engine.Owner)
	require.NoError(t, store(t.Context(), e, "a", 0))
	require.NoError(t, owner.Held())
	o.of(e).orphan(t)
	require.Eventually(t, func() bool { return owner.Held() != nil }, 10*time.Second, 5*time.Millisecond)
	require.ErrorIs(t, owner.Held(), engine.ErrUnavailable)
	o.of(e).proxy.separate(false)
	require.NoError(t, store(t.Context(), e, "a", 1))
	require.Eventually(t, func() bool { return owner.Held() == nil }, 10*time.Second, 5*time.Millisecond)
	select {
	case <-owner.Lost():
		require.Fail(t, "no process has taken the shard")
	default:
	}
}

// An owner whose lease has expired must not write after another owner has closed the shard.
func TestLease_TakenAndReleased(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(engine.Engine) error{
		"known machine": func(e engine.Engine) error { return store(t.Context(), e, "a", 1) },
		"new machine":   func(e engine.Engine) error { return store(t.Context(), e, "b", 0) },
		"note":          func(e engine.Engine) error { return e.SetNote(t.Context(), "n", []byte("late")) },
	} {
		o, opt := &opener{T: t}, etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1)), Lease: time.Hour}
		e := o.open(t, opt)
		require.NoError(t, store(t.Context(), e, "a", 0))
		o.of(e).orphan(t)
		require.NoError(t, o.open(t, opt).Close())
		o.of(e).proxy.separate(false)
		assert.ErrorIs(t, write(e), engine.ErrLost, name)
		_ = e.Close() // It may report the loss again.
	}
}

func TestLease_Downtime(t *testing.T) {
	t.Parallel()
	o, opt := &opener{T: t}, etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1))}
	shardtest.Downtime(t, func() engine.Engine { return o.open(t, opt) }, func(e engine.Engine) func() {
		o.of(e).orphan(t)
		return func() { o.of(e).proxy.separate(false) }
	})
}
