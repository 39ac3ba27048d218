package cli

import (
	"context"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/carry"
	"github.com/liap-tui/savepoint/internal/graph"
	"github.com/liap-tui/savepoint/internal/kindnote"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/keep"
)

// This file registers the kinds of package keep. Their patches apply without the game's types.

// keepRegistrar returns the registrar for a keep.Kind.
func keepRegistrar(name string, kind any) registrar {
	k, err := carry.KeepKind(kind)
	if err != nil {
		return invalidKind{typedKind[keep.Document]{savepoint.Kind[keep.Document]{Name: name}}, err}
	}
	return typedKind[keep.Document]{k.(savepoint.Kind[keep.Document])}
}

// invalidKind reports its error when a command needs the kind, as an invalid typedKind does.
type invalidKind struct {
	registrar
	err error
}

func (k invalidKind) register(*savepoint.DB) (machines, error)            { return nil, k.err }
func (k invalidKind) importing() registrar                                { return k }
func (k invalidKind) keepingRecords(savepoint.Strategy) (registrar, bool) { return k, false }

// untypedKeep returns the registrar for a kind of package keep whose types are unknown.
func untypedKeep(name string, version savepoint.Version) registrar {
	k := carry.UntypedKind(name).(savepoint.Kind[keep.Document])
	k.Version = version
	return typedKind[keep.Document]{k}
}

// keptVersion reports whether a stored kind belongs to package keep, and returns the latest version
// that its machines have.
func keptVersion(ctx context.Context, db *savepoint.DB, k *savepoint.KindInfo) (latest savepoint.Version, ok bool) {
	for v := range k.Versions {
		if v.Compare(latest) > 0 {
			latest = v
		}
	}
	note, _, err := kindnote.Read(ctx, carry.Engine(db), k.Name)
	shape := kindnote.ShapeOf(reflect.TypeFor[keep.Document]())
	return latest, err == nil && slices.ContainsFunc(note.Shapes, func(s kindnote.Shape) bool {
		return s.Text == shape && slices.Contains(s.Versions, min(packVersion(latest), note.Version))
	})
}

// holdsKeptGame reports whether a line of an export has the state of a game of package keep.
func (l *importedLine) holdsKeptGame() bool {
	state, _ := l.event.(map[string]any)
	return l.History && (l.Name == record.Replaced || l.Name == snapshotName) && state[graph.MetaKey] != nil
}
