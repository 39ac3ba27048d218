package etcd

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
)

// Listen implements engine.Listener. It watches the heads of all machines, so it also reports this
// engine's own writes.
func (e shared) Listen(ctx context.Context, heard func(machine string)) error {
	within, end, err := e.begin(ctx)
	if err != nil {
		return err
	}
	defer end()
	for p := (pause{}); within.Err() == nil; _ = p.wait(within) {
		e.watch(within, func(machine string) {
			p = pause{}
			heard(machine)
		})
	}
	return over(within)
}

// watch starts an etcd watch on the heads, and calls heard with the key of each machine that
// changes. It first calls heard(""), which means that any machine may have changed before the watch
// began. It returns when the watch ends, for example because a member has lost its leader.
func (e shared) watch(ctx context.Context, heard func(machine string)) {
	watching, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()
	prefix := e.at(headKey)
	for r := range e.client.Watch(watching, prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify()) {
		if r.Err() != nil {
			return
		}
		if r.Created {
			heard("")
		}
		last := ""
		for _, ev := range r.Events {
			if machine := string(ev.Kv.Key[len(prefix):]); machine != last {
				last = machine
				heard(machine)
			}
		}
	}
}

var _ engine.Listener = shared{}
