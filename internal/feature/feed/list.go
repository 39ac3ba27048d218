package feed

import (
	"context"
	"iter"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/catalog"
)

// ListOptions is converted from the type of the root package, which documents it.
type ListOptions struct {
	Prefix       string
	After        string
	Limit        int
	Deleted      bool
	Label        string
	Phase        string
	Since, Until time.Time
	Newest       bool
}

// Clone returns o with strings of its own, for an iterator that outlives the call.
func (o ListOptions) Clone() ListOptions {
	o.Prefix = strings.Clone(o.Prefix)
	o.After = strings.Clone(o.After)
	o.Label = strings.Clone(o.Label)
	o.Phase = strings.Clone(o.Phase)
	return o
}

// List is like ListKind, but returns an iterator and takes the name of a kind, which need not be
// registered.
func List(ctx context.Context, db *core.DB, kind string, o ListOptions) iter.Seq2[savepoint.Head, error] {
	kind, o = strings.Clone(kind), o.Clone()
	return func(yield func(savepoint.Head, error) bool) {
		ListKind(ctx, db, db.Kinds.FindOrStub(kind), o, yield)
	}
}

// ListKind implements Store.List and DB.List of the root package. It yields the heads of k's
// machines that o selects.
func ListKind(ctx context.Context, db *core.DB, k *core.Kind, o ListOptions, yield func(savepoint.Head, error) bool) {
	filter := catalog.Filter{
		Prefix:  o.Prefix,
		After:   o.After,
		Limit:   o.Limit,
		Deleted: o.Deleted,
		Label:   o.Label,
		Phase:   o.Phase,
		Since:   o.Since,
		Until:   o.Until,
		Newest:  o.Newest,
	}
	CurrentHeads(ctx, db, k, filter)(yield)
}

// CurrentHeads is like [core.Kind.Heads], but first makes sure that this process still owns the
// database, since the indexes in memory lack the writes of a later owner.
func CurrentHeads(ctx context.Context, db *core.DB, k *core.Kind, f catalog.Filter) iter.Seq2[savepoint.Head, error] {
	return func(yield func(savepoint.Head, error) bool) {
		if !db.Closed.Load() { // Otherwise Heads returns ErrClosed.
			if err := db.AwaitOwnership(ctx, db.Timeout.Now()); err != nil {
				yield(savepoint.Head{}, savepoint.Outwardf("list %s: %w", k.Name, err))
				return
			}
		}
		k.Heads(ctx, f)(yield)
	}
}

// OthersWrite reports whether other processes may write to the database.
func OthersWrite(db *core.DB) bool {
	return db.Options.Shared || (db.Options.ReadOnly && db.Options.Engine != nil)
}
