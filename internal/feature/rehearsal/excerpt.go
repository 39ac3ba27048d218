package rehearsal

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/extract"
	"github.com/liap-tui/savepoint/internal/feature/verification"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// excerptOf returns the parts of a log that a load and a replay of spans need. stored and h are the
// machine's head. The result is nil if the entire log has to be copied, which is also the remedy for
// any failure.
//
// The excerpt is a valid log for every release. Its head has the first snapshot as its base, as after
// a compaction, and lists the omitted records after that as gaps, as after a recovery.
func excerptOf(ctx context.Context, db *core.DB, log core.StoredLog, stored engine.Head, h record.Head, spans []verification.Span) *extract.Excerpt {
	if !savepoint.KeepsEvents(log.Kind.Strategy) {
		return nil
	}
	seen := core.LogVersionOf(&stored, &h)
	spans = withLatest(spans, h.Snapshot)
	if len(h.Gaps) > 0 { // That saves merging two lists of gaps.
		spans = withLatest(nil, spans[0].After)
	}
	x := &extract.Excerpt{Head: stored}
	spans, err := addSnapshots(ctx, x, log, spans, h.Base)
	if err != nil {
		return nil
	}
	if len(spans) == 1 && spans[0].After <= h.Base {
		return nil
	}
	h.Base = spans[0].After
	for i, s := range spans {
		if i > 0 {
			h.Gaps = append(h.Gaps, record.Gap{From: spans[i-1].To + 1, To: s.After})
		}
		if addRecords(ctx, x, log, s) != nil {
			return nil
		}
	}
	x.Head.Bytes = h.Append(nil, log.Key)
	secret, err := db.SecretOf(ctx, log.Key)
	if err != nil || log.Unchanged(ctx, seen) != nil {
		return nil
	}
	if secret != nil {
		x.Seal(secret, log.Key)
	}
	return x
}

// addSnapshots adds the snapshots of spans to x. It returns the spans, extended so that each starts
// at a snapshot. base is the seq at which the log starts.
func addSnapshots(ctx context.Context, x *extract.Excerpt, log core.StoredLog, spans []verification.Span, base uint64) ([]verification.Span, error) {
	var extended []verification.Span
	latest := x.Head.Seq
	for _, s := range spans {
		s.To = min(s.To, x.Head.Seq)
		s.After = min(max(s.After, base), s.To)
		if s.To < base {
			continue
		}
		start, err := s.Snapshots(ctx, log, func(e *machinelog.Entry) error {
			if e.Err == nil && e.Seq >= base {
				x.Snapshots = append(x.Snapshots, engine.Snapshot{Seq: e.Seq, Bytes: bytes.Clone(e.Bytes)})
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		s.After = max(start, base)
		extended = append(extended, s)
		latest = s.After
	}
	slices.SortFunc(x.Snapshots, func(a, b engine.Snapshot) int { return cmp.Compare(a.Seq, b.Seq) })
	x.Snapshots = slices.CompactFunc(x.Snapshots, func(a, b engine.Snapshot) bool { return a.Seq == b.Seq })
	return withLatest(extended, latest), nil
}

// addRecords adds the readable records of a span to x.
func addRecords(ctx context.Context, x *extract.Excerpt, log core.StoredLog, s verification.Span) error {
	_, err := log.Walk(ctx, machinelog.Records(s.After, min(s.To, x.Head.Seq)).Raw(), func(e *machinelog.Entry) error {
		if e.Err == nil {
			x.Records = append(x.Records, engine.Item{Part: engine.PartEvent, Seq: e.Seq, Bytes: bytes.Clone(e.Bytes)})
		}
		return nil
	})
	return err
}
