package registration

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// withoutObsolete returns the note of a kind without the stored shapes that conflict with its
// types, if the kind has no machines, and otherwise nil. The other shapes stay, because a rollback
// uses them. The command rollback keeps all of them, because the running release may yet create a
// machine.
func (c *checker) withoutObsolete(ctx context.Context, k *core.Kind, n kindnote.Note) *kindnote.Note {
	if len(n.Shapes) == 0 || c.probe != nil || k.Untyped() || !c.isEmpty(ctx, k) {
		return nil
	}
	if retired := n.Retire(func(n *kindnote.Note) bool { return conflictsWith(k, n) }); !retired {
		return nil
	}
	return &n
}

// isEmpty reports whether a kind is known to have no machines. Deleted and archived machines count,
// because their records can still be read.
func (c *checker) isEmpty(ctx context.Context, k *core.Kind) bool {
	counts, err := c.db.Kinds.Engine.Counts(ctx)
	// Kind 0 counts corrupt heads.
	mayBelong := func(count engine.Count) bool { return count.Kind == k.Number || count.Kind == 0 }
	if err != nil || slices.ContainsFunc(counts, mayBelong) {
		return false
	}
	found := false // A corrupt head may not be counted at all.
	err = c.db.Kinds.Engine.Scan(ctx, k.KeyOf(""), "", 1, func(string, engine.Head) error {
		found = true
		return nil
	})
	return err == nil && !found
}

// unlessEmpty returns problems with stored values, unless the kind has no machines and no other
// server can create one.
func (c *checker) unlessEmpty(ctx context.Context, k *core.Kind, problems []string) []string {
	if len(problems) > 0 && !c.db.Options.Shared && c.isEmpty(ctx, k) {
		return nil
	}
	return problems
}

// conflictsWith reports whether Register would object to a note with one shape of one version. A
// shape that cannot be read is left for Register to report.
func conflictsWith(k *core.Kind, n *kindnote.Note) bool {
	if s := n.Shapes[0]; s.Event == record.GraphShape {
		if k.Patched == nil { // The kind no longer belongs to package keep.
			return true
		}
		losses, _ := graphLosses(k, s.Versions[0], []string{s.Text})
		return len(losses) > 0
	}
	fields, _ := n.LostFields(readerOf(k).readsUnchanged, k.Fields.Without)
	inMessages, _ := n.LostMessageFields(readerOf(k).readsMessages, k.Fields.Without)
	return len(fields)+len(inMessages) > 0
}

// ifSharedAndEmpty ends the problems of a kind that has no machines in a shared database.
const ifSharedAndEmpty = "; the kind has no machines, but its stored types apply because of Options.Shared (see savepoint.Register)"
