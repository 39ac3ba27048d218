package cli

import (
	"context"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/display"
)

// reader returns a display.Reader that uses the application's types even if a command does not
// register them.
func (p *program) reader(db *savepoint.DB) *display.Reader {
	r := display.NewReader(db)
	r.Types = func(kind, event string, version savepoint.Version) reflect.Type {
		for _, k := range p.kinds {
			if slices.Contains(k.names(), kind) && k.version() == version {
				return k.typeOf(event)
			}
		}
		return nil
	}
	return r
}

func (k typedKind[S]) typeOf(event string) reflect.Type {
	if event == "" {
		return reflect.TypeFor[S]()
	}
	return reflect.TypeOf(k.Events[event])
}

// withText replaces r.Event with a readable document, in which values such as UUIDs and decimals
// appear as text. It returns r.
func (d *database) withText(ctx context.Context, r *savepoint.AnyRecord) *savepoint.AnyRecord {
	if doc, ok := r.Event.(savepoint.Doc); ok {
		r.Event = d.texts.Event(ctx, r, doc)
	} else if doc, err := codec.Normalize(r.Event); err == nil {
		r.Event = d.texts.Event(ctx, r, doc)
	}
	return r
}
