package savepoint

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/storage/statedoc"
)

// readEvents yields the records of a machine, decoded with decode.
func (db *DB) readEvents(ctx context.Context, at address, r EventRange, decode func(*logPages, *logEntry) (AnyRecord, error), yield func(AnyRecord, error) bool) {
	_, err := db.awaitDurable(ctx, at.kind, at.id)
	if err == nil {
		log := db.pagesOf(at.kind, at.id, r)
		log.asked = bridge.StoredOf(ctx)
		err = log.records(ctx, decode, yield)
	}
	if err != nil && !errors.Is(err, engine.Stop) {
		yield(AnyRecord{}, outwardf("events of %s %.60q: %w", at.kind.name, at.id, err))
	}
}

// records yields each record, decoded with decode, and each gap as an error. It returns engine.Stop
// if yield returns false.
func (p *logPages) records(ctx context.Context, decode func(*logPages, *logEntry) (AnyRecord, error), yield func(AnyRecord, error) bool) error {
	return p.each(ctx, func(e *logEntry) error {
		if e.gap != nil {
			return stopUnless(yield(AnyRecord{Meta: Meta{Kind: p.kind.name, ID: p.id, Seq: e.gap.From}}, e.gap))
		}
		rec, err := decode(p, e)
		rec.Took = e.sincePrevious
		return stopUnless(yield(rec, p.db.recordError(ctx, p.kind, p.id, err)))
	})
}

// recordOf converts a record of a registered kind to a typed Record.
func recordOf[S any](r AnyRecord) Record[S] {
	ev, _ := r.Event.(Event[S]) // nil with an error
	return Record[S]{r.Meta, ev}
}

// entry decodes a record with the types of its kind.
func (p *logPages) entry(e *logEntry) (AnyRecord, error) {
	return p.upcaster.record(e.seq, e.pos, &e.env)
}

// anyEntry is like entry, but also works for a kind that is not registered; see DB.decodeRecord.
func (p *logPages) anyEntry(e *logEntry) (AnyRecord, error) {
	if p.asked != nil {
		p.asked.Record = e.env
	}
	return p.db.decodeRecord(p.kind.name, p.id, e.seq, e.pos, &e.env)
}

// record decodes an envelope into a record whose event has the kind's type, upcasting it if
// necessary.
func (u *upcaster) record(seq, pos uint64, env *record.Envelope) (rec AnyRecord, err error) {
	k, id := u.kind, u.id
	rec.Meta = metaOf(k, id, seq, pos, env)
	defer guard("the decoding of a record", &err)
	switch env.Name {
	case replacedName:
		b, err := u.state(seq, env.Version, env.Payload)
		if err != nil {
			return rec, corrupt(k, id, "event", seq, err)
		}
		st, err := k.decode(k.withoutOrigin(b))
		if err != nil {
			return rec, corrupt(k, id, "event", seq, err)
		}
		rec.Event = k.replaced(st)
	case deletedName, markedName:
		rec.Event = k.unchanged()
	default:
		name, b, err := u.event(seq, env.Version, env.Name, env.Payload)
		if err != nil {
			return rec, corrupt(k, id, "event", seq, err)
		}
		if name == "" {
			rec.Event = k.unchanged()
			return rec, nil
		}
		rec.Name = name
		t := k.types[name]
		if err := k.newerEvent(name); err != nil {
			return rec, err
		}
		if t == nil {
			return rec, fmt.Errorf("%w: record %d: kind %q has no event %q", ErrBadEvent, seq, k.name, name)
		}
		ev, err := t.decode(b)
		if err != nil {
			return rec, corrupt(k, id, "event", seq, err)
		}
		rec.Event = ev
	}
	return rec, nil
}

// decodeRecord returns the record in an envelope. Its event is typed if the kind is registered and
// can decode it, and a document otherwise.
func (db *DB) decodeRecord(name, id string, seq, pos uint64, env *record.Envelope) (AnyRecord, error) {
	if k := db.kinds.find(name); k != nil {
		if out, err := (&upcaster{kind: k, id: id}).record(seq, pos, env); err == nil {
			return out, nil
		}
	}
	return documentRecord(name, id, seq, pos, env)
}

// documentRecord returns the record in an envelope, with the stored document as its event.
func documentRecord(name, id string, seq, pos uint64, env *record.Envelope) (out AnyRecord, err error) {
	k := &kind{kindNames: kindNames{name: name}, packed: env.Version}
	out.Meta = metaOf(k, id, seq, pos, env)
	if len(env.Payload) == 0 {
		return out, nil
	}
	doc, err := statedoc.Document(env.Payload)
	if err != nil {
		return out, corrupt(k, id, "event", seq, err)
	}
	if fields, ok := doc.(map[string]any); ok {
		doc = Doc(fields)
	}
	out.Event = doc
	return out, nil
}
