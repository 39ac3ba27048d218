package cli

import (
	"cmp"
	"context"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/keep"
)

// This file registers the kinds of package keep. Their records are patches, which can be applied
// without the game's Go types.

// keepRegistrar returns the registrar for a keep.Kind.
func keepRegistrar(name string, kind any) registrar {
	k, err := exchange.KeepKind(kind)
	if err != nil {
		return invalidKind{typedKind[keep.Document]{savepoint.Kind[keep.Document]{Name: name}}, err}
	}
	return typedKind[keep.Document]{k.(savepoint.Kind[keep.Document])}
}

// An invalidKind is the registrar for a keep.Kind that failed validation. It returns the error only
// when a command needs the kind, as a typedKind does.
type invalidKind struct {
	registrar
	err error
}

func (k invalidKind) register(*savepoint.DB) (machines, error)            { return nil, k.err }
func (k invalidKind) firstNamed(string) registrar                         { return k }
func (k invalidKind) keepingRecords(savepoint.Strategy) (registrar, bool) { return k, false }

// untypedKeep returns the registrar for a kind of package keep whose types are unknown.
func untypedKeep(name string, version savepoint.Version) registrar {
	k := exchange.UntypedKind(name).(savepoint.Kind[keep.Document])
	k.Version = version
	return typedKind[keep.Document]{k}
}

// keepKindVersion reports whether a stored kind belongs to package keep, and returns the highest
// version among its games. It ignores deleted games unless there are no others. After a release has
// been rolled back, deleted games may have a version that the server no longer accepts, so they
// count as games of the older release.
func keepKindVersion(ctx context.Context, db *savepoint.DB, k *savepoint.KindInfo) (latest savepoint.Version, ok bool) {
	note, _, err := kindnote.Read(ctx, bridge.Of(db).Engine(), k.Name)
	shape := kindnote.ShapeOf(reflect.TypeFor[keep.Document]())
	if err != nil {
		return latest, false
	}
	counts, err := bridge.Of(db).Engine().Counts(ctx)
	if err != nil {
		return latest, false
	}
	releases, err := kindnote.ReadReleases(ctx, notes.Store{Engine: bridge.Of(db).Engine(), Log: bridge.Of(db).Logger()}, k.Name)
	if err != nil {
		return latest, false
	}
	accepted := func(version uint64) uint64 {
		if r := releases.Rollback; r != nil {
			return min(version, r.To)
		}
		if r, n := releases.Handed, len(releases.Upgrades); r != nil && n > 0 && version <= r.From {
			return min(version, releases.Upgrades[n-1].Version) // the one that started last
		}
		return version
	}
	var live, all uint64
	for _, c := range counts {
		if c.Kind != note.Number || c.Machines == 0 {
			continue
		}
		all = max(all, accepted(c.Schema))
		if !c.Deleted {
			live = max(live, c.Schema)
		}
	}
	latest = savepoint.V(record.SplitVersion(cmp.Or(live, all, accepted(note.Version))))
	// An import without the types records only the first version that it meets.
	for _, version := range []uint64{jsonl.PackVersion(latest), note.Version} {
		if i := slices.IndexFunc(note.Shapes, func(s kindnote.Shape) bool {
			return s.Event == "" && slices.Contains(s.Versions, version)
		}); i >= 0 {
			return latest, note.Shapes[i].Text == shape
		}
	}
	return latest, false
}
