package etcd

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
)

// A turn is an engine's place in the queue of those that compete for a shared shard.
//
// Without the queue, the engine that wrote last would always win, because only its cache is
// current. So an engine that loses puts a ticket, and tickets are served in the order of their
// creation, as in etcd's own mutex. Every transaction deletes its engine's ticket and counts the
// remaining ones, so an engine without competition needs no extra round trip.
//
// Unlike a mutex, the queue is advisory: the state key alone keeps writes correct. Any engine may
// therefore delete the ticket of one that does not use its turn, long before a lease would expire.
type turn struct {
	queued  bool          // the engine may have a ticket
	began   time.Time     // when that ticket reached the front
	crowded bool          // the latest turn or transaction saw other tickets
	moved   chan struct{} // signals that a ticket was deleted
}

// turnTime is how long a turn may last, unless its ticket asks for more, up to longestTurn.
const (
	turnTime    = 500 * time.Millisecond
	longestTurn = 8 * time.Second
)

func (s *shardEngine) ticket() string { return s.at(of(ticketKey, s.id)) }

// yield waits for a turn if other engines are known to be waiting. The caller holds mu.
func (s *shardEngine) yield(ctx context.Context, machines []string) error {
	if !s.turn.crowded || s.turn.queued {
		return nil
	}
	return s.awaitTurn(ctx, machines)
}

// awaitTurn waits until the engine is first in the queue. It refreshes the cache, and prefetches
// the heads of the given machines. The turn ends with the next successful transaction, or with
// unlock. The caller holds mu.
func (s *shardEngine) awaitTurn(ctx context.Context, machines []string) error {
	if !s.opt.Shared {
		return nil
	}
	need := turnTime
	if s.turn.queued { // The previous turn was too short.
		need = 2 * time.Since(s.turn.began)
	}
	s.turn.queued = true
	machines = slices.DeleteFunc(slices.Clone(machines[:min(len(machines), s.Limits().MaxItems)]), func(m string) bool { return len(m) > maxKey })
	reads := append(s.stateReads(machines), s.allOf(ticketKey, clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend)))
	change := []clientv3.Op{clientv3.OpPut(s.ticket(), need.String())}
	var front int64 // the revision that created the first ticket
	var since time.Time
	for {
		r, err := s.read(ctx, append(change, reads...)...)
		s.turn.began = time.Now()
		if errors.Is(err, engine.ErrDiskFull) { // No engine can write, so none competes.
			return nil
		}
		if err != nil {
			return nothingStored(err)
		}
		queue := r.Responses[len(r.Responses)-1].GetResponseRange().Kvs
		if slices.IndexFunc(queue, func(kv *mvccpb.KeyValue) bool { return string(kv.Key) == s.ticket() }) <= 0 {
			s.turn.crowded = len(queue) > 1
			if err := s.setKnown(machines, r.Responses[len(change):len(r.Responses)-1]); err != nil {
				return nothingStored(err)
			}
			return nil
		}
		change = nil
		if queue[0].CreateRevision != front {
			front, since = queue[0].CreateRevision, time.Now()
		}
		asked, _ := time.ParseDuration(string(queue[0].Value)) // A corrupt ticket gets turnTime.
		if time.Since(since) > min(max(asked, turnTime), longestTurn) {
			change = []clientv3.Op{clientv3.OpDelete(string(queue[0].Key))}
			continue
		}
		poll := turnTime / 5
		if s.memberSilent() {
			poll /= 5
		}
		select {
		case <-ctx.Done():
			return nothingStored(over(ctx))
		case <-s.turn.moved:
		case <-time.After(poll):
		}
	}
}

// passTurn returns the operations with which a transaction ends the engine's turn. The last one
// counts the engines that are waiting.
func (s *shardEngine) passTurn() []clientv3.Op {
	if !s.opt.Shared {
		return nil
	}
	return []clientv3.Op{clientv3.OpDelete(s.ticket()), s.allOf(ticketKey, clientv3.WithCountOnly())}
}

// unlock releases mu, and ends a turn in which nothing was written.
func (s *shardEngine) unlock() {
	defer s.mu.Unlock()
	if s.turn.queued {
		s.turn.queued = false
		ctx, cancel := context.WithTimeout(context.Background(), min(turnTime, s.opt.Timeout))
		defer cancel()
		_, _, _ = s.plainTxn(ctx, nil, []clientv3.Op{clientv3.OpDelete(s.ticket())}, nil) // Otherwise the next engine deletes it.
	}
}

// watchTurns wakes awaitTurn whenever the queue advances, until ctx is done.
func (s *shardEngine) watchTurns(ctx context.Context) {
	for p := (pause{}); ctx.Err() == nil; _ = p.wait(ctx) {
		s.watchPrefix(ctx, s.at(ticketKey), clientv3.WithFilterPut(), func(*clientv3.WatchResponse) {
			select {
			case s.turn.moved <- struct{}{}:
			default:
			}
		})
	}
}
