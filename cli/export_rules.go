package cli

import (
	"context"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// hasFixedRules reports whether all events of a kind belong to package keep or document. Any import
// computes the same states from those, so it needs no snapshots. See also documentReplay.
func (e *exporter) hasFixedRules(ctx context.Context, k *savepoint.KindInfo) bool {
	if _, ok := keepKindVersion(ctx, e.d.DB, k); ok {
		return true
	}
	note, _, err := kindnote.Read(ctx, bridge.Of(e.d.DB).Engine(), k.Name)
	if err != nil || len(note.Events) == 0 {
		return false
	}
	events := document.Kind(k.Name).Events
	for name := range note.Events {
		event := events[name]
		if event == nil || !e.hasOnlyType(k.Name, &note, name, reflect.TypeOf(event)) {
			return false
		}
	}
	return e.hasOnlyType(k.Name, &note, "", reflect.TypeFor[savepoint.Doc]())
}

// hasOnlyType reports whether an event of a kind, or its state if event is empty, has always been
// stored with the shape of t. If the application has the event, its type must also be t.
func (e *exporter) hasOnlyType(kind string, note *kindnote.Note, event string, t reflect.Type) bool {
	for _, k := range e.c.kinds {
		if !slices.Contains(k.names(), kind) {
			continue
		}
		if own := k.typeOf(event); own != nil && own != t {
			return false
		}
	}
	shape := kindnote.ShapeOf(t)
	return !slices.ContainsFunc(note.Shapes, func(s kindnote.Shape) bool { return s.Event == event && s.Text != shape })
}
