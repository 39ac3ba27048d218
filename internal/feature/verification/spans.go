package verification

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Span selects the records of a log with After < seq <= To. Unless the state after record After
// is recorded, a replay of the span starts at the snapshot before it.
type Span struct{ After, To uint64 }

// Snapshots calls fn for the snapshots in the span, latest first, and then for the earlier ones up
// to the first at which a replay can start. It returns the seq of the last one.
func (s Span) Snapshots(ctx context.Context, log core.StoredLog, fn func(*machinelog.Entry) error) (start uint64, err error) {
	_, err = log.Walk(ctx, machinelog.Snapshots(s.To).Backward(true), func(e *machinelog.Entry) error {
		start = e.Seq
		if err := fn(e); err != nil || e.Err != nil {
			return err
		}
		// Reading a StateTail runs Apply, and the result may need a comparison or an excuse.
		holdsEvents := log.Kind.Patched == nil && !e.Snapshot.Pinned && record.IsStateTail(e.Snapshot.State)
		return core.StopUnless(e.Seq > s.After || holdsEvents)
	})
	return start, core.WrapEngineError(log.Kind, log.ID, err)
}

// VerifySpans is like Verify for a rehearsal, which replays only parts of the log. The spans must
// be in order, and the last one must end at engine.All.
func (v *Verifier) VerifySpans(ctx context.Context, spans []Span) (err error) {
	log := v.DB.LogOf(v.Kind, v.Report.ID)
	defer func() { err = log.Explain(ctx, v.Start, err) }()
	if v.Machine, err = v.DB.AwaitDurable(ctx, v.Kind, log.ID); err != nil {
		return err
	}
	if err := v.EncodeLive(ctx); err != nil {
		return err
	}
	head, h, err := log.ReadHead(ctx)
	if err != nil {
		return err
	}
	v.Report.Head = head.Seq
	v.Head = h
	v.Start = core.LogVersionOf(&head, &h)
	v.DB.AddLateSum(&v.Head, log.Key, head.Seq)
	for _, s := range spans {
		s.To = min(s.To, head.Seq) // The log may have changed since the spans were chosen.
		s.After = min(max(s.After, h.Base), s.To)
		if s.To >= h.Base && err == nil {
			err = v.compareSpan(ctx, log, s)
		}
	}
	return cmp.Or(err, v.checkDoubts(ctx))
}

// compareSpan replays one span, and compares the result with each stored state in it.
func (v *Verifier) compareSpan(ctx context.Context, log core.StoredLog, s Span) error {
	snaps, err := v.statesOf(ctx, log, s)
	if err != nil {
		return err
	}
	if err := v.startAt(ctx, &snaps[0]); err != nil {
		return err
	}
	for i := range snaps[1:] {
		if err := v.compareSnapshot(ctx, &snaps[i+1]); err != nil {
			return err
		}
	}
	switch {
	case s.To == v.Report.Head:
		return v.compareHead(ctx)
	case v.gapBefore(s.To):
		return nil
	}
	v.snapshot = 0
	return v.advance(ctx, &v.replay, s.To, v.compareRecord)
}

// statesOf returns the state at which the replay of a span starts, and the snapshots after it.
func (v *Verifier) statesOf(ctx context.Context, log core.StoredLog, s Span) (snaps []record.Snapshot, err error) {
	_, err = s.Snapshots(ctx, log, func(e *machinelog.Entry) error {
		switch {
		case e.Seq < v.Head.Base:
			return engine.Stop
		case e.Err != nil:
			return log.Lost(e)
		}
		snaps = append(snaps, *e.KeepSnapshot())
		return nil
	})
	if err != nil {
		return nil, err
	}
	if len(snaps) == 0 {
		return nil, core.Corrupt(v.Kind, log.ID, "snapshot", v.Head.Base, errors.New("no snapshot is left to replay from"))
	}
	slices.Reverse(snaps)
	if snaps[0].Seq >= s.After {
		return snaps, nil
	}
	recorded, err := log.RecordedSnapshot(ctx, s.After)
	if recorded == nil {
		return snaps, err
	}
	snaps = slices.DeleteFunc(snaps, func(earlier record.Snapshot) bool { return earlier.Seq <= s.After })
	return slices.Insert(snaps, 0, *recorded), nil
}
