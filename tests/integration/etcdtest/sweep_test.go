package etcdtest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
)

// TestSweep_MachinesThatComeAndGo checks that the keys left behind by purged machines and trimmed
// events are removed, and that Feed still reports which machines have lost events.
func TestSweep_MachinesThatComeAndGo(t *testing.T) {
	t.Parallel()
	ctx, client := t.Context(), connect(t, single.addr)
	opt := etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1))}
	e, err := etcd.Open(ctx, client, opt)
	require.NoError(t, err)
	defer e.Close()
	commit := func(writes ...engine.Write) {
		t.Helper()
		steps := make([]engine.Step, len(writes))
		for i := range writes {
			steps[i].Writes = writes[i : i+1]
		}
		out := make([]engine.Result, len(steps))
		require.NoError(t, e.Commit(ctx, steps, out))
		for _, r := range out {
			require.NoError(t, r.Err)
		}
	}
	spans := func() int64 {
		r, err := client.Get(ctx, opt.Shard+"\x00p", clientv3.WithPrefix(), clientv3.WithCountOnly())
		require.NoError(t, err)
		return r.Count
	}
	const rounds, games = 40, 300
	event := []engine.Event{{Bytes: []byte("event")}}
	commit(engine.Write{Machine: "hall", Seq: 3, Events: []engine.Event{event[0], event[0], event[0]}}, engine.Write{Machine: "hall", Expect: 3, Seq: 3, TrimTo: 2})
	for n := range uint64(rounds) {
		var writes, purges []engine.Write
		for g := range games {
			machine := fmt.Sprint("game ", n, "/", g)
			writes = append(writes, engine.Write{Machine: machine, Seq: 1, Events: event})
			purges = append(purges, engine.Write{Machine: machine, Expect: 1, Purge: true})
		}
		commit(append(writes, engine.Write{Machine: "lobby", Expect: n, Seq: n + 1, TrimTo: n, Events: event})...)
		commit(purges...)
	}
	require.Eventually(t, func() bool { return spans() < 2*rounds }, 20*time.Second, 20*time.Millisecond, "no spans are removed")
	lost, there := map[string]uint64{}, map[string]uint64{} // the latest seq
	_, err = e.Feed(ctx, 0, 0, func(r engine.Record) error {
		if errors.Is(r.Err, engine.ErrTrimmed) {
			lost[r.Machine] = r.Seq
		} else {
			there[r.Machine] = r.Seq
		}
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, map[string]uint64{"hall": 3, "lobby": rounds}, there)
	require.Equal(t, map[string]uint64{"hall": 2, "lobby": rounds - 1}, lost)
}

// TestRestore_OtherMachines restores events, in one step, to machines that were purged and
// recreated. Feed returns them at their original positions.
func TestRestore_OtherMachines(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	e, err := etcd.Open(ctx, connect(t, single.addr), etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1))})
	require.NoError(t, err)
	defer e.Close()
	commit := func(steps ...engine.Step) {
		t.Helper()
		out := make([]engine.Result, len(steps))
		require.NoError(t, e.Commit(ctx, steps, out))
		for _, r := range out {
			require.NoError(t, r.Err)
		}
	}
	write := func(w engine.Write) engine.Step { return engine.Step{Writes: []engine.Write{w}} }
	var first, second []engine.Step
	back := engine.Step{}
	for i, machine := range []string{"a", "b", "c"} {
		bytes := []byte(machine)
		first = append(first, write(engine.Write{Machine: machine, Seq: 1, Events: []engine.Event{{Bytes: bytes}}}))
		second = append(second, write(engine.Write{Machine: machine, Expect: 1, Purge: true}), write(engine.Write{Machine: machine, Seq: 1}))
		restored := engine.StoredEvent{Seq: 1, Pos: uint64(i + 1), Event: engine.Event{Bytes: bytes}}
		back.Writes = append(back.Writes, engine.Write{Machine: machine, Expect: 1, Seq: 1, Restore: []engine.StoredEvent{restored}})
	}
	commit(first...)
	commit(second...)
	commit(back)
	var got []string
	_, err = e.Feed(ctx, 0, 0, func(r engine.Record) error {
		got = append(got, fmt.Sprint(r.Pos, r.Machine, string(r.Bytes), r.Err))
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, []string{"1aa<nil>", "2bb<nil>", "3cc<nil>"}, got)
}
