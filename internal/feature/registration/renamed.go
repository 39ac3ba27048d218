package registration

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/graphdoc"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/migration"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A kind that is renamed without FormerNames would start all its games again. It cannot be told
// from a second kind with the same types, unless the application has registered the first one too.

// leaderboardPackage declares kinds that are the same for every board, and whose machines are
// computed from the games.
const leaderboardPackage = "github.com/liap-tui/savepoint/project/leaderboard"

// checkRenamed rejects a kind for which renamed finds a problem. A tool registers only the
// kinds that it needs, so it is exempt, but may ask for the problem with [Overlooked].
func (c *checker) checkRenamed(ctx context.Context, k *core.Kind, _ *kindnote.Note) ([]string, error) {
	if migration.IsTool(c.db) { // A command need not list the kinds in the order of the server.
		return nil, nil
	}
	problems, err := renamed(ctx, c.db, k)
	if c.isTool() {
		*core.Attached[overlooked](k) = overlooked{problems, err}
		return nil, nil
	}
	return problems, err
}

// renamed returns a problem if k looks like a kind that has machines and is not registered, and an
// earlier program has registered that kind but not k. If no program is on record, as after an import,
// k may be an old kind that has never had a machine.
func renamed(ctx context.Context, db *core.DB, k *core.Kind) (problems []string, err error) {
	if db.Options.Shared { // Another server may have registered the other kind.
		return nil, nil
	}
	if !k.IsNew || k.Untyped() || k.StateType.PkgPath() == leaderboardPackage {
		return nil, nil
	}
	counts, err := db.Kinds.Engine.Counts(ctx)
	if err != nil {
		return nil, err
	}
	registered := db.Kinds.All()
	counts = slices.DeleteFunc(slices.Clone(counts), func(count engine.Count) bool {
		return count.Deleted || slices.ContainsFunc(registered, func(other *core.Kind) bool { return !other.IsNew && other.Number == count.Kind })
	})
	if len(counts) == 0 {
		return nil, nil
	}
	if hasRun(ctx, db, k.StoredName) {
		return nil, nil
	}
	notes, err := db.Kinds.Engine.Notes(ctx) // An extract has the notes of all kinds, but only some machines.
	if err != nil {
		return nil, err
	}
	var alike []string
	for _, note := range notes {
		name, isKind := strings.CutPrefix(note, record.NoteKind)
		if !isKind || db.Kinds.Has(name) {
			continue
		}
		n, _, err := kindnote.Read(ctx, db.Kinds.Engine, name) // One unreadable kind must not stop the others.
		hasMachines := n.Number != 0 && slices.ContainsFunc(counts, func(count engine.Count) bool { return count.Kind == n.Number })
		if err == nil && hasMachines && resembles(k, &n) && hasRun(ctx, db, name) && !db.LeftByRollback(ctx, name) {
			alike = append(alike, fmt.Sprintf("%q", name))
		}
	}
	if alike == nil {
		return nil, nil
	}
	slices.Sort(alike)
	return []string{fmt.Sprintf("the kind is new, but its types match the machines of %s, which it would not see: if it was renamed, list the old name in Kind.FormerNames; if it is another kind, register it after %[1]s",
		strings.Join(alike, " and "))}, nil
}

// hasRun reports whether a program is known to have registered the kind with the given stored name.
func hasRun(ctx context.Context, db *core.DB, kind string) bool {
	programs, err := kindnote.ReadPrograms(ctx, db.Notes, kind)
	return err == nil && len(programs.Accepted) > 0
}

// resembles reports whether k has all the events of the latest version in a note, and can read
// either its state or those events. A release may change some types while it renames the kind.
func resembles(k *core.Kind, n *kindnote.Note) bool {
	latest := map[string]string{}
	for _, s := range n.Shapes {
		if slices.Contains(s.Versions, n.Version) {
			latest[s.Event] = s.Text
		}
	}
	if graph, kept := latest[record.GraphShape]; kept || k.Patched != nil {
		if !kept || k.Patched == nil || graph == core.UnknownGraph {
			return false
		}
		losses, err := k.Patched.Losses([]string{graph}, 0, 0)
		return err == nil && !slices.ContainsFunc(losses, func(l graphdoc.Loss) bool { return l.Severity == graphdoc.Fatal })
	}
	reads := func(stored, now string) bool {
		changes, err := codec.CompareShapes(stored, now)
		return err == nil && !slices.ContainsFunc(changes, func(c codec.Change) bool { return c.What != codec.Added })
	}
	events, read := 0, 0
	for name := range n.Events {
		text, current := latest[name]
		if !current {
			continue
		}
		if k.Events[name] == nil {
			return false
		}
		events++
		if reads(text, kindnote.ShapeOf(k.Events[name].GoType)) {
			read++
		}
	}
	return (events > 0 && read == events) || reads(latest[""], kindnote.ShapeOf(k.StateType))
}
