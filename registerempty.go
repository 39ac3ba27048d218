package savepoint

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// withoutObsolete returns the note of a kind without the stored shapes that conflict with its
// types, if the kind has no machines, and otherwise nil. The other shapes stay, because a rollback
// uses them.
func (r *kindRegister) withoutObsolete(ctx context.Context, u *kind, n kindnote.Note) *kindnote.Note {
	if len(n.Shapes) == 0 || u.untyped() || !r.isEmpty(ctx, u) || !n.Retire(u.conflictsWith) {
		return nil
	}
	return &n
}

// isEmpty reports whether a kind is known to have no machines. Deleted and archived machines count,
// because their records can still be read.
func (r *kindRegister) isEmpty(ctx context.Context, u *kind) bool {
	counts, err := r.eng.Counts(ctx)
	mayBelong := func(c engine.Count) bool { return c.Kind == u.number || c.Kind == 0 } // Kind 0 counts corrupt heads.
	if err != nil || slices.ContainsFunc(counts, mayBelong) {
		return false
	}
	found := false // A corrupt head may not be counted at all.
	err = r.eng.Scan(ctx, u.keyOf(""), "", 1, func(string, engine.Head) error {
		found = true
		return nil
	})
	return err == nil && !found
}

// conflictsWith reports whether Register would object to a note with one shape of one version. A
// shape that cannot be read is left for Register to report.
func (k *kind) conflictsWith(n *kindnote.Note) bool {
	if s := n.Shapes[0]; s.Event == record.GraphShape {
		if k.patched == nil { // The kind no longer belongs to package keep.
			return true
		}
		losses, _ := k.graphLosses(s.Versions[0], []string{s.Text})
		return len(losses) > 0
	}
	fields, _ := n.LostFields(k.readsUnchanged, k.fields.Without)
	inMessages, _ := n.LostMessageFields(k.readsMessages, k.fields.Without)
	return len(fields)+len(inMessages) > 0
}

// ifSharedAndEmpty ends the problems of a kind that has no machines in a shared database.
const ifSharedAndEmpty = "; the kind has no machines, but another server may still create some with the former types: " +
	"to drop those types, stop all servers, and run this one without Options.Shared until it has stored a machine"
