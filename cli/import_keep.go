package cli

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec/graph"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// checkGames checks the latest states of the games of package keep that an export has changed. The
// export may come from a release that this file has not seen, so whatever such a release could have
// written is only a warning.
func (i *importer) checkGames(ctx context.Context) error {
	doubtful, first := 0, ""
	for _, m := range slices.SortedFunc(maps.Values(i.seen), func(a, b *importedMachine) int { return a.last - b.last }) {
		if !m.exported || m.deleted || m.unknown != nil || bridge.Of(i.db).Patched(m.named()) == nil {
			continue
		}
		_, stored, err := storedAt(ctx, i.db, m.named(), m.id, savepoint.Latest())
		if err != nil { // For example, it has a version that only the application can read.
			continue
		}
		for n, misfit := range bridge.Of(i.db).Misfits(m.named(), stored.State) {
			problem := fmt.Sprintf("after line %d, %s/%s does not fit its type: %s", m.last, m.named(), m.id, misfit.Problem)
			if misfit.Certain {
				return fmt.Errorf("%s: correct the input, or run this command with the types that wrote it (cli.KeepKind)", problem)
			}
			if n == 0 {
				doubtful++
				if doubtful == 1 {
					first = problem
				}
			}
		}
	}
	if doubtful > 0 {
		i.c.note("%s may not load, except in the release that wrote the export: %s", term.Count(doubtful, "game"), term.Printable(first))
	}
	return ctx.Err()
}

// hasTypedState reports whether the stored schema of a kind's state rules out package document.
func hasTypedState(ctx context.Context, db *savepoint.DB, kind string) bool {
	note, _, _ := kindnote.Read(ctx, bridge.Of(db).Engine(), kind) // Register reports errors.
	if note.StoredAs != "" {
		note, _, _ = kindnote.Read(ctx, bridge.Of(db).Engine(), note.StoredAs)
	}
	lost, _ := note.LostFields(func(event string, _ uint64) (string, reflect.Type) {
		if event != "" {
			return "", nil
		}
		return "", reflect.TypeFor[savepoint.Doc]()
	}, nil)
	return len(lost) > 0
}

// holdsKeepState reports whether a line of an export has the state of a game of package keep.
func holdsKeepState(l *jsonl.Line) bool {
	return l.History && (l.Name == record.Replaced || l.Name == jsonl.SnapshotName) && isKeepState(l.EventDoc)
}

// isKeepState reports whether a state is a game of package keep.
func isKeepState(state any) bool {
	fields, _ := state.(map[string]any)
	return fields[graph.MetaKey] != nil
}
