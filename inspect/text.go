package inspect

import (
	"context"
	"iter"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/display"
)

// textOf returns the value of a state with UUIDs, decimals and the like as text.
func textOf(ctx context.Context, texts *display.Reader, st *savepoint.State[savepoint.Doc], stored *exchange.Stored) map[string]any {
	// A Doc holds a state without named fields, such as a list, under the empty key.
	if v, ok := st.Value[""]; ok && len(st.Value) == 1 {
		doc, _ := codec.Document(stored.State) // cannot fail: States has already decoded it
		if _, named := doc.(map[string]any); !named {
			return map[string]any{"": texts.State(ctx, &st.Head, stored.Typed, v)}
		}
	}
	return texts.State(ctx, &st.Head, stored.Typed, st.Value).(map[string]any)
}

// textStates is like DB.States, but also sets the text field of each state. Use it for states that
// are searched or compared, and statesFrom for states that are displayed.
func (h *handler) textStates(ctx context.Context, texts *display.Reader, kind, id string, p savepoint.Point) iter.Seq2[state, error] {
	return func(yield func(state, error) bool) {
		var stored exchange.Stored
		for st, err := range h.db.States(exchange.WithStored(ctx, &stored), kind, id, p) {
			if !yield(state{State: st, text: textOf(ctx, texts, &st, &stored)}, err) {
				return
			}
		}
	}
}

// textAt returns the state at p, prepared as by textStates.
func (h *handler) textAt(ctx context.Context, texts *display.Reader, kind, id string, p savepoint.Point) (st state, err error) {
	for st, err = range h.textStates(ctx, texts, kind, id, p) {
		break
	}
	return st, err
}

// differences returns a line for each value that differs between two states.
func differences(a, b *state, limit int) []string {
	return display.Diff(display.Document{Stored: a.Value, Text: a.text}, display.Document{Stored: b.Value, Text: b.text}, limit)
}

// showEvent replaces rec.Event with a document for display, whose fields are in the order of their
// struct. stored is the encoded event, or nil if that is not known.
func showEvent(ctx context.Context, texts *display.Reader, rec *savepoint.AnyRecord, stored []byte) {
	if rec.Event == nil {
		return
	}
	if _, plain := rec.Event.(savepoint.Doc); !plain { // it may have been migrated
		stored, _ = codec.Marshal(rec.Event) // nil if it cannot be encoded
	}
	doc := rec.Event
	if ordered, err := codec.Ordered(stored); err == nil {
		doc = ordered
	}
	rec.Event = texts.Event(ctx, rec, doc)
}
