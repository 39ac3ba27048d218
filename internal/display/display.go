// Package display prepares states and events for the command line and the inspector. [JSON] encodes
// them. A [Reader] makes them readable: values such as UUIDs, decimals and
// addresses are stored as byte strings, and it replaces them with their text. It also
// describes how states differ, and what the saves in a machine's history changed.
//
// The type of each byte string comes from the application's Go types if they are available, and
// otherwise from the shapes in the kind's note. Its results are for people: they cannot be stored
// or imported. No function modifies the document that it is given.
package display

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec"
	values "github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Reader converts the documents of one database. It reads each kind's note once, so it should
// not outlive a request or command. It is not safe for concurrent use.
type Reader struct {
	// Types, if not nil, returns the Go type of the named event in the given version of a kind, or
	// the type of the state if event is empty. It returns nil if the type is unknown. Set Types for
	// kinds that the application knows but has not registered. The Reader uses these types in
	// addition to the shapes in the kind's note.
	Types func(kind, event string, version savepoint.Version) reflect.Type

	db       *savepoint.DB
	eng      engine.Engine
	notes    map[string]*kindnote.Note
	outlines map[source][]*codec.Outline
}

// A source identifies the Go type from which a document was encoded: the state or one event of a
// kind, in a given version.
type source struct {
	kind    string
	event   string // empty for the state
	version savepoint.Version
}

// NewReader returns a Reader for db.
func NewReader(db *savepoint.DB) *Reader {
	return &Reader{db: db, eng: bridge.Of(db).Engine(), notes: map[string]*kindnote.Note{}, outlines: map[source][]*codec.Outline{}}
}

// Forget clears r's cache of the kinds' notes. Call it if a running server may have changed the
// notes since r read them.
func (r *Reader) Forget() {
	clear(r.notes)
	clear(r.outlines)
}

// State returns the readable form of doc, the document of a state with head h. typed is the Go
// value that doc was encoded from, or nil if the kind is not registered.
func (r *Reader) State(ctx context.Context, h *savepoint.Head, typed, doc any) any {
	if typed != nil {
		return ofType(typed, doc)
	}
	s := source{kind: h.Kind, version: h.Version}
	if h.Upcast { // The server that rebuilt the state has migrated it to its own version.
		s.version = savepoint.V(record.SplitVersion(r.note(ctx, h.Kind).Version))
	}
	return r.state(ctx, s, doc)
}

// Event returns the readable form of doc, which is the document of rec.Event.
func (r *Reader) Event(ctx context.Context, rec *savepoint.AnyRecord, doc any) any {
	switch rec.Event.(type) {
	case nil:
		return doc
	case savepoint.Doc, map[string]any, map[int64]any, map[uint64]any, []any, []byte:
		return r.Stored(ctx, rec.Kind, rec.Name, rec.Version, doc)
	}
	return ofType(rec.Event, doc)
}

// Stored returns the readable form of doc, which is the data of a record as it is stored. event and
// version are the record's event name and version.
func (r *Reader) Stored(ctx context.Context, kind, event string, version savepoint.Version, doc any) any {
	if event == record.Replaced {
		return r.state(ctx, source{kind: kind, version: version}, doc)
	}
	return r.convert(ctx, source{kind, event, version}, doc)
}

func ofType(typed, doc any) any {
	return codec.OutlineOfType(reflect.TypeOf(typed)).ReplaceBytes(plain(doc), text)
}

func plain(doc any) any {
	if d, ok := doc.(savepoint.Doc); ok {
		return map[string]any(d)
	}
	return doc
}

// state returns the readable form of a state's document. It also handles a state that is stored as
// an earlier state and the events that follow it; package statedoc describes that form.
func (r *Reader) state(ctx context.Context, s source, doc any) any {
	outer, _ := plain(doc).(map[string]any)
	parts, _ := outer["_tail"].(map[string]any)
	records, isTail := parts["records"].([]any)
	if !isTail {
		return r.convert(ctx, s, doc)
	}
	s.version = versionOf(parts)
	if state, ok := parts["state"]; ok {
		parts = maps.Clone(parts)
		parts["state"] = r.convert(ctx, s, state)
	} else {
		parts = maps.Clone(r.state(ctx, s, parts).(map[string]any))
	}
	records = slices.Clone(records)
	for i, rec := range records {
		if rec, _ := rec.(map[string]any); rec["data"] != nil {
			rec = maps.Clone(rec)
			event, _ := rec["event"].(string)
			rec["data"] = r.Stored(ctx, s.kind, event, versionOf(rec), rec["data"])
			records[i] = rec
		}
	}
	parts["records"], outer = records, maps.Clone(outer)
	outer["_tail"] = parts
	return outer
}

func versionOf(fields map[string]any) savepoint.Version {
	text, _ := fields["version"].(string)
	var v savepoint.Version
	_, _ = fmt.Sscanf(text, "%d.%d.%d", &v.Major, &v.Minor, &v.Patch) // statedoc wrote it
	return v
}

func (r *Reader) convert(ctx context.Context, s source, doc any) any {
	outlines, ok := r.outlines[s]
	if !ok {
		outlines = r.outlinesOf(ctx, s)
		r.outlines[s] = outlines
	}
	doc = plain(doc)
	for _, o := range outlines {
		doc = o.ReplaceBytes(doc, text)
	}
	return doc
}

// outlinesOf returns the outlines that may describe the documents of s, the most informative first.
// An outline gives the type of each byte string in a document. One version of a kind has several
// outlines if fields were added or removed without a migration.
func (r *Reader) outlinesOf(ctx context.Context, s source) (outlines []*codec.Outline) {
	if r.Types != nil {
		if t := r.Types(s.kind, s.event, s.version); t != nil {
			outlines = append(outlines, codec.OutlineOfType(t))
		}
	}
	note := r.note(ctx, s.kind)
	for _, shape := range slices.Backward(note.Shapes) {
		if shape.Event == s.event && note.MayDescribe(shape, values.PackVersion(s.version)) {
			outlines = append(outlines, codec.OutlineOfShape(shape.Text))
		}
	}
	return outlines
}

// note returns the note of a kind, which holds the shapes of its types. If the note cannot be read,
// the result has no shapes, so byte strings are left unconverted. That is not an error, because the
// rest of the document is still worth showing.
func (r *Reader) note(ctx context.Context, kind string) *kindnote.Note {
	if n := r.notes[kind]; n != nil {
		return n
	}
	n, _, _ := kindnote.Read(ctx, r.eng, kind)
	if n.StoredAs != "" {
		n, _, _ = kindnote.Read(ctx, r.eng, n.StoredAs)
	}
	r.notes[kind] = &n
	return &n
}
