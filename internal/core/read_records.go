package core

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/storage/statedoc"
)

// EventRange selects records of a machine. It mirrors the root package's EventRange, which
// documents the fields.
type EventRange struct {
	After   uint64
	To      uint64
	Newest  bool
	Limit   int
	GivenUp bool
	InFile  bool
}

// A RecordDecoder converts an entry that is not a gap to a record, as [LogPages.Entry] does.
type RecordDecoder func(*LogPages, *LogEntry) (savepoint.AnyRecord, error)

// Records yields each record, decoded with decode, and each gap as an error. It returns engine.Stop
// if yield returns false.
func (p *LogPages) Records(
	ctx context.Context, decode RecordDecoder, yield func(savepoint.AnyRecord, error) bool,
) error {
	return p.Each(ctx, func(e *LogEntry) error {
		if e.Gap != nil {
			meta := savepoint.Meta{Kind: p.Kind.Name, ID: p.ID, Seq: e.Gap.From}
			return StopUnless(yield(savepoint.AnyRecord{Meta: meta}, e.Gap))
		}
		rec, err := p.timed(decode, e)
		return StopUnless(yield(rec, p.db.RecordError(ctx, p.Kind, p.ID, err)))
	})
}

// timed decodes a record, and sets its Meta.Took.
func (p *LogPages) timed(decode RecordDecoder, e *LogEntry) (savepoint.AnyRecord, error) {
	rec, err := decode(p, e)
	rec.Took = e.sincePrevious
	return rec, err
}

// Decode returns what [AnyEntry] makes of the next record, which is intact. It is for a caller that
// has read the log itself.
func (p *LogPages) Decode(e *machinelog.Entry) (savepoint.AnyRecord, error) {
	return p.timed((*LogPages).anyEntry, &p.add(nil, e)[0])
}

// Entry decodes a record with the types of its kind.
func (p *LogPages) Entry(e *LogEntry) (savepoint.AnyRecord, error) {
	return p.upcaster.Record(e.Seq, e.Pos, &e.Envelope)
}

// AnyEntry returns a decoder that also works for a kind that is not registered; see
// [DB.DecodeRecord]. It fills in the request for stored data that ctx may carry.
func AnyEntry(ctx context.Context) RecordDecoder {
	asked := exchange.StoredOf(ctx)
	return func(p *LogPages, e *LogEntry) (savepoint.AnyRecord, error) {
		if asked != nil {
			asked.Record = e.Envelope
		}
		return p.anyEntry(e)
	}
}

func (p *LogPages) anyEntry(e *LogEntry) (savepoint.AnyRecord, error) {
	return p.db.DecodeRecord(p.Kind.Name, p.ID, e.Seq, e.Pos, &e.Envelope)
}

// Record decodes an envelope into a record whose event has the kind's type, upcasting it if
// necessary.
func (u *Upcaster) Record(seq, pos uint64, env *record.Envelope) (rec savepoint.AnyRecord, err error) {
	k, id := u.Kind, u.ID
	rec.Meta = MetaOf(k, id, seq, pos, env)
	defer savepoint.Guard("the decoding of a record", &err)
	switch env.Name {
	case record.Replaced:
		b, err := u.State(seq, env.Version, env.Payload)
		if err != nil {
			return rec, Corrupt(k, id, "event", seq, err)
		}
		st, err := k.Decode(k.WithoutOrigin(b))
		if err != nil {
			return rec, Corrupt(k, id, "event", seq, err)
		}
		rec.Event = k.Replaced(st)
	case record.Deleted, record.Marked:
		rec.Event = k.Unchanged()
	default:
		name, b, err := u.event(seq, env.Version, env.Name, env.Payload)
		if err != nil {
			return rec, Corrupt(k, id, "event", seq, err)
		}
		if name == "" {
			rec.Event = k.Unchanged()
			return rec, nil
		}
		rec.Name = name
		t := k.Events[name]
		if err := k.NewerEvent(name); err != nil {
			return rec, err
		}
		if t == nil {
			return rec, fmt.Errorf("%w: record %d: kind %q has no event %q",
				savepoint.ErrBadEvent, seq, k.Name, name)
		}
		ev, err := t.Decode(b)
		if err != nil {
			return rec, Corrupt(k, id, "event", seq, err)
		}
		rec.Event = ev
	}
	return rec, nil
}

// DecodeRecord returns the record in an envelope. Its event is typed if the kind is registered and
// can decode it, and a document otherwise.
func (db *DB) DecodeRecord(
	name, id string, seq, pos uint64, env *record.Envelope,
) (savepoint.AnyRecord, error) {
	if k := db.Kinds.Find(name); k != nil {
		if out, err := (&Upcaster{Kind: k, ID: id}).Record(seq, pos, env); err == nil {
			return out, nil
		}
	}
	return db.DocumentRecord(name, id, seq, pos, env)
}

// DocumentRecord returns the record in an envelope, with the stored document as its event.
func (db *DB) DocumentRecord(
	name, id string, seq, pos uint64, env *record.Envelope,
) (out savepoint.AnyRecord, err error) {
	k := &Kind{kindNames: kindNames{Name: name}, PackedVersion: env.Version}
	out.Meta = MetaOf(k, id, seq, pos, env)
	if len(env.Payload) == 0 {
		return out, nil
	}
	doc, err := statedoc.Document(env.Payload)
	if err != nil {
		return out, Corrupt(k, id, "event", seq, err)
	}
	if fields, ok := doc.(map[string]any); ok {
		doc = db.Doc.Wrap(fields)
	}
	out.Event = doc
	return out, nil
}
