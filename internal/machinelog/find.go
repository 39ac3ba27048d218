package machinelog

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/record"
)

// Record returns record seq without its payload, and its position: 0 if it cannot be read.
func (l Log) Record(ctx context.Context, seq uint64) (env record.Envelope, pos uint64, err error) {
	_, err = l.Walk(ctx, Records(max(seq, 1)-1, seq), func(e *Entry) error {
		if e.Record != nil && e.Seq == seq {
			env, pos = *e.Record, e.Pos
			env.Payload = nil
		}
		return nil
	})
	return env, pos, err
}

// Snapshot returns the snapshot of record seq; nil if there is none that can be read.
func (l Log) Snapshot(ctx context.Context, seq uint64) (s *record.Snapshot, err error) {
	_, err = l.Walk(ctx, NewestSnapshot(seq), func(e *Entry) error {
		if e.Snapshot != nil && e.Seq == seq {
			s = e.KeepSnapshot()
		}
		return nil
	})
	return s, err
}

// Last returns the seq of the newest readable record of a range that matches; 0 if none does.
func (l Log) Last(ctx context.Context, r Range, matches func(*Entry) bool) (seq uint64, err error) {
	_, err = l.Walk(ctx, r.Backward(true), func(e *Entry) error {
		if e.Record == nil || !matches(e) {
			return nil
		}
		seq = e.Seq
		return engine.Stop
	})
	return seq, err
}

// End returns the highest seq among the records and snapshots. It counts as the machine's seq when the head is damaged.
func (l Log) End(ctx context.Context) (seq uint64, err error) {
	_, err = l.Walk(ctx, NewestSnapshot(engine.All).AndRecords(engine.All).Backward(true).Raw().DespiteHead(), func(e *Entry) error {
		if seq = max(seq, e.Last); e.IsSnapshot {
			return nil
		}
		return engine.Stop
	})
	return seq, err
}
