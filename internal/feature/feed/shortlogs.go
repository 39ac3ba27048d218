package feed

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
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
	logs map[string][]engine.Item // by key; still encrypted if the machine is erasable
}

// ReadShortLogs reads those logs of the given machines that are short and have no gaps. It reads
// nothing unless the engine is an [engine.BulkLoader].
func ReadShortLogs(ctx context.Context, db *core.DB, k *core.Kind, ids []string) ShortLogs {
	s := ShortLogs{db, k, map[string][]engine.Item{}}
	reader, ok := contract.As[engine.BulkLoader](db.Engine)
	if !ok || !savepoint.KeepsEvents(k.Strategy) {
		return s
	}
	keys := make([]string, len(ids))
	for i, id := range ids {
		keys[i] = k.KeyOf(id)
	}
	slices.Sort(keys)
	type version struct {
		base  uint64
		token [16]byte
	}
	short := map[string]version{}
	for h, err := range heads.Lookup(ctx, db.Engine, keys) {
		if err == nil && h.Err == nil && h.Head.Bytes <= shortLogBytes && len(h.Head.Gaps) == 0 {
			short[h.Key] = version{h.Head.Base, h.Raw.Token}
		}
	}
	var log []engine.Item
	_ = reader.LoadMany(ctx, slices.Sorted(maps.Keys(short)), false, func(it engine.Item) error {
		it.Bytes = bytes.Clone(it.Bytes)
		log = append(log, it)
		return nil
	}, func(key string, h engine.Head, _ uint32, _ uint64) error {
		was := short[key]
		log = slices.DeleteFunc(log, func(it engine.Item) bool { return it.Err != nil || it.Seq <= was.base })
		if h.Token == was.token && h.Seq == was.base+uint64(len(log)) {
			s.logs[key] = log
		}
		log = nil
		return nil
	})
	return s
}

// Records returns a machine's durable records as DB.Events does, except that the first one lacks
// Meta.Took. ok is false unless all of them were read and are intact.
func (s ShortLogs) Records(ctx context.Context, id string) (records []savepoint.AnyRecord, ok bool) {
	key := s.kind.KeyOf(id)
	log, ok := s.logs[key]
	records = make([]savepoint.AnyRecord, len(log))
	pages := s.db.PagesOf(s.kind, id, core.EventRange{})
	for i, r := range log {
		if s.db.Shredding != nil { // Reading the head has cached the key.
			r.Bytes, r.Err = s.db.Shredding.OpenEvent(ctx, key, r.Seq, r.Bytes)
		}
		var env record.Envelope
		if r.Err != nil || env.Parse(r.Bytes, nil) != nil {
			return nil, false
		}
		rec, err := pages.Decode(&machinelog.Entry{Seq: r.Seq, Last: r.Seq, Pos: r.Pos, Record: &env})
		if err != nil {
			return nil, false
		}
		records[i] = rec
	}
	return records, ok
}
