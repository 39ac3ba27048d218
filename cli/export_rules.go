package cli

import (
	"context"
	"errors"
	"reflect"
	"runtime"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/run/parallel"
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

// checkReplays fails if a digest contradicts the state that the application loads for a machine. No
// line has that digest, so an import would take the new rule's states for the played ones.
// Call it after the last record is read, because DB.Events migrates the records of a registered kind.
func (e *exporter) checkReplays(ctx context.Context) error {
	registered := map[string]bool{}
	replayed := slices.DeleteFunc(e.total.replayed, func(m machineName) bool {
		if _, tried := registered[m.kind]; !tried {
			registered[m.kind] = e.register(ctx, m.kind)
		}
		return !registered[m.kind]
	})
	var contradicted []machineName
	load := func(i int) (savepoint.Head, error) {
		head, _, err := storedAt(ctx, e.d.DB, replayed[i].kind, replayed[i].id, savepoint.Latest())
		return head, err
	}
	err := parallel.Do(ctx, runtime.GOMAXPROCS(0), len(replayed), load, func(i int, _ savepoint.Head, err error) error {
		if errors.Is(err, errs.ErrContradicted) { // An import notices a move that Apply rejects.
			contradicted = append(contradicted, replayed[i])
		}
		return ctx.Err()
	})
	if err != nil || contradicted == nil {
		return err
	}
	return problemsf(`the export is incomplete, because it lacks the latest state of %s, which this binary's rules may not give as it was played: `+
		`keep the old rule in a branch on Meta.Version, or run "recover -accept-replays", and export again`, countAndName(contradicted))
}

// register registers one of the application's kinds, and reports whether that is possible. An export
// must also work with a binary that lacks the kind, or that does not fit the file.
func (e *exporter) register(ctx context.Context, kind string) bool {
	k := e.c.kindOf(ctx, e.d.DB, kind)
	if k == nil {
		return false
	}
	_, err := k.register(e.d.DB)
	return err == nil
}
