package feed

import (
	"bytes"
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// shortLogBytes is the size of the longest log that is read together with others.
var shortLogBytes = threshold.New[uint64]("savepoint.shortLogBytes", 64<<10, 64)

// ShortLogs holds the logs of several machines of a kind, which were read together to save round
// trips. It reports no errors: the caller reads any log that it lacks with DB.Events, which does.
type ShortLogs struct {
	db   *core.DB
	kind *core.Kind
	logs map[string]*shortLog // by key
}

type shortLog struct {
	base, seq uint64 // from the head
	records   []engine.Record
}

// ReadShortLogs reads those logs of the given machines that are short and have no gaps. It reads
// nothing unless the engine is a [contract.LogReader].
func ReadShortLogs(ctx context.Context, db *core.DB, k *core.Kind, ids []string) ShortLogs {
	s := ShortLogs{db, k, map[string]*shortLog{}}
	reader, ok := contract.As[contract.LogReader](db.Engine)
	if !ok || !savepoint.KeepsEvents(k.Strategy) {
		return s
	}
	keys := make([]string, len(ids))
	for i, id := range ids {
		keys[i] = k.KeyOf(id)
	}
	slices.Sort(keys)
	after := map[string]uint64{}
	for h, err := range heads.Lookup(ctx, db.Engine, keys) {
		if err == nil && h.Err == nil && h.Head.Bytes <= shortLogBytes && len(h.Head.Gaps) == 0 {
			s.logs[h.Key] = &shortLog{base: h.Head.Base, seq: h.Raw.Seq}
			after[h.Key] = h.Head.Base
		}
	}
	_ = reader.Logs(ctx, after, func(r engine.Record) error { // An error leaves logs incomplete.
		if l := s.logs[r.Machine]; l != nil && r.Err == nil && r.Seq == l.next() && r.Seq <= l.seq {
			r.Bytes = bytes.Clone(r.Bytes)
			l.records = append(l.records, r)
		}
		return nil
	})
	return s
}

// next returns the seq of the first record that l lacks.
func (l *shortLog) next() uint64 { return l.base + uint64(len(l.records)) + 1 }

// Records returns a machine's durable records as DB.Events does, except that the first one lacks
// Meta.Took. ok is false unless all of them were read and are intact.
func (s ShortLogs) Records(id string) (records []savepoint.AnyRecord, ok bool) {
	l := s.logs[s.kind.KeyOf(id)]
	if l == nil || l.next() <= l.seq {
		return nil, false
	}
	records = make([]savepoint.AnyRecord, len(l.records))
	var previous int64
	for i, r := range l.records {
		var env record.Envelope
		if env.Parse(r.Bytes, nil) != nil {
			return nil, false
		}
		rec, err := s.db.DecodeRecord(s.kind.Name, id, r.Seq, r.Pos, &env)
		if err != nil {
			return nil, false
		}
		if i > 0 {
			rec.Took = core.MicrosBetween(previous, env.Time)
		}
		records[i] = rec
		previous = env.Time
	}
	return records, true
}
