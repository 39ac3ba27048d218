package machinelog

import (
	"bytes"
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// maxFinds is how often find walks a range.
const maxFinds = 8

// find is like Walk for a short range. If the engine interrupts the walk, it calls reset and starts
// again.
func (l Log) find(ctx context.Context, r Range, reset func(), fn func(*Entry) error) error {
	for n := 1; ; n++ {
		if _, err := l.Walk(ctx, r, fn); n == maxFinds || !errors.Is(err, engine.ErrChanged) {
			return err
		}
		reset()
	}
}

// Record returns record seq, without its payload, and its position. The position is 0 if the record
// cannot be read.
func (l Log) Record(ctx context.Context, seq uint64) (env record.Envelope, pos uint64, err error) {
	err = l.find(ctx, Records(max(seq, 1)-1, seq), func() { env, pos = record.Envelope{}, 0 }, func(e *Entry) error {
		if e.Record != nil && e.Seq == seq {
			env, pos = *e.Record, e.Pos
			env.Payload = nil
			env.Delta = bytes.Clone(env.Delta)
		}
		return nil
	})
	return env, pos, err
}

// Snapshot returns the snapshot at record seq, or nil if there is no readable one.
func (l Log) Snapshot(ctx context.Context, seq uint64) (s *record.Snapshot, err error) {
	err = l.find(ctx, NewestSnapshot(seq), func() { s = nil }, func(e *Entry) error {
		if e.Snapshot != nil && e.Seq == seq {
			s = e.KeepSnapshot()
		}
		return nil
	})
	return s, err
}

// Last returns the seq of the latest readable record in r for which matches returns true, or 0 if
// there is none.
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

// End returns the highest seq among the records and snapshots. It serves as the machine's seq when
// the head is corrupt.
func (l Log) End(ctx context.Context) (seq uint64, err error) {
	latest := NewestSnapshot(engine.All).AndRecords(engine.All).Backward(true).Raw().DespiteHead()
	err = l.find(ctx, latest, func() { seq = 0 }, func(e *Entry) error {
		seq = max(seq, e.Last)
		if e.IsSnapshot {
			return nil
		}
		return engine.Stop
	})
	return seq, err
}
