package etcd

import (
	"cmp"
	"context"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
)

// A keptRun is a sequence of blocks that a write with Restore leaves as they are.
type keptRun struct {
	after, last uint64 // it holds the seqs in (after, last]
	bytes       int
}

func isUnchanged(e engine.StoredEvent) bool { return e.Unchanged }

// changedEvents returns the events in w.Restore that the log does not have yet.
func changedEvents(w *engine.Write) []engine.StoredEvent {
	return slices.DeleteFunc(slices.Clone(w.Restore), isUnchanged)
}

// keptRuns returns the runs of blocks that hold only unchanged events of w.Restore, in order. Each
// costs up to two operations, so if there are many, it returns only the largest.
func (s *shardEngine) keptRuns(ctx context.Context, w *engine.Write, old *head) ([]keptRun, error) {
	events := w.Restore
	if !slices.ContainsFunc(events, isUnchanged) {
		return nil, nil
	}
	end := of(eventKey, old.Number, events[len(events)-1].Seq+1)
	r, err := s.read(ctx, s.between(of(eventKey, old.Number), end, clientv3.WithKeysOnly()))
	if err != nil {
		return nil, err
	}
	var runs []keptRun
	after := old.floor
	for _, kv := range r.Responses[0].GetResponseRange().Kvs {
		block := keptRun{after: after, last: lastNumber(string(kv.Key))}
		after = block.last
		unchanged := uint64(0)
		for ; len(events) > 0 && events[0].Seq <= block.last; events = events[1:] {
			if events[0].Unchanged {
				unchanged++
				block.bytes += len(events[0].Bytes)
			}
		}
		switch n := len(runs); {
		case unchanged == 0 || block.after+unchanged != block.last: // It is replaced.
		case n > 0 && runs[n-1].last == block.after:
			runs[n-1].last = block.last
			runs[n-1].bytes += block.bytes
		default:
			runs = append(runs, block)
		}
	}
	slices.SortFunc(runs, func(a, b keptRun) int { return cmp.Compare(b.bytes, a.bytes) })
	spareItems := max(0, s.Limits().MaxItems-len(w.Snapshots))
	runs = runs[:min(len(runs), spareItems/4)]
	slices.SortFunc(runs, func(a, b keptRun) int { return cmp.Compare(a.last, b.last) })
	return runs, nil
}
