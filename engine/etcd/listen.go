package etcd

import (
	"cmp"
	"context"
	"sync"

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
	var polling sync.WaitGroup
	defer polling.Wait()
	defer end()
	defer e.witness.AfterStop(end)()
	var mu sync.Mutex
	report := func(machine string) {
		mu.Lock()
		defer mu.Unlock()
		heard(machine)
	}
	// After a restore, a watch is silent until the cluster reaches its former revision.
	polling.Go(func() { e.pollTimeline(within, func() { report("") }) })
	for p := (pause{}); within.Err() == nil; _ = p.wait(within) {
		e.watch(within, func(machine string) {
			p = pause{}
			report(machine)
		})
	}
	return cmp.Or(e.witness.Err(), over(within))
}

// watch starts an etcd watch on the heads, and calls heard with the key of each machine that
// changes. It first calls heard(""), which means that any machine may have changed before the watch
// began. It returns when the watch ends, for example because a member has lost its leader.
func (e shared) watch(ctx context.Context, heard func(machine string)) {
	prefix := e.at(headKey)
	e.watchPrefix(ctx, prefix, clientv3.WithCreatedNotify(), func(r *clientv3.WatchResponse) {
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
	})
}

var _ engine.Listener = shared{}
