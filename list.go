package savepoint

import (
	"context"
	"iter"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/service/catalog"
)

// ListOptions selects the machines to list. A machine must match all of the fields that are set.
type ListOptions struct {
	Prefix  string // only IDs with this prefix
	After   string // only IDs greater than this; pass the last ID of the previous page
	Limit   int    // at most this many; 0 = all
	Deleted bool   // include deleted machines
	Label   string // only machines with this label; see [Kind.Labels]
	// Phase selects the machines with this Head.Phase. Deleted machines keep the phase and the
	// labels that they were stored with.
	Phase        string
	Since, Until time.Time // Since <= Head.Updated <= Until

	// Newest lists the machine with the latest move (Head.Updated) first, and machines with equal
	// times in the order of their IDs. For the next page, set Until and After to the Updated and
	// the ID of the last head; After then applies only to the machines with exactly that time. A
	// machine that is played between two pages moves to the first page. Without a Limit, one that
	// is played during the loop may come out of order.
	//
	// An unreadable machine has no time. Its error can come before the heads of any page, and does
	// not count toward Limit.
	Newest bool
}

// List returns the heads of the kind's machines in byte order of their IDs (unless IDs are hidden;
// see Options.HideIDs), or by their latest move with ListOptions.Newest. List reads what is on
// disk, so it sees writes that have returned but not those that are still queued.
//
// If a machine's head cannot be read, List yields an error and a Head with only Kind and ID set,
// regardless of the filters (but see below), and then continues. That error is a *CorruptError, or
// matches ErrNewer or keystore.ErrNoKey. An error that ends the list comes with the zero Head.
//
// For Label, Phase, Since, Until and Newest, List normally uses an in-memory index of all machines.
// The first such call builds the index by reading all heads, which takes a few seconds for a
// million. The index needs 100 to 200 bytes per machine and some CPU time at each write; an
// application that never uses these filters does not pay for it. If other processes write to the
// store, each List first reads the heads that they have changed, or all heads if the engine is not
// an [engine.ChangeTracker].
//
// Listing a Phase that is not in Kind.Final, as a lobby does, stays fast however many machines are
// finished (in a final phase). A kind with 1,000 or more finished machines stores a separate index
// of its unfinished ones, so List does not have to read all heads. In a kind of any size, such a
// List reports an unreadable head whenever its machine may be unfinished, and otherwise omits it.
//
// A new migration may reopen finished machines, by moving them to a phase that is not final.
// To find them, the library rebuilds all finished machines in the background, once for each such
// version. A List of an unfinished phase waits for that, which can take minutes for a million
// machines. Loads, writes and timers do not wait.
//
// List reports the phase and labels that the current version of the kind computes. If an older
// version wrote a machine, List may have to rebuild the machine to recompute these values. For a
// kind with 1,000 machines or more, the values are recomputed in the background and stored. For a
// smaller kind, each process recomputes them once. If Kind.Phase or Kind.Labels changes without a
// new version, List uses the stored values, and [Store.Verify] and [DB.Health] report that they are
// stale.
//
// With [Kind.FinalAsStored], List waits for none of this work on finished machines: it reports the
// phase and labels that they were stored with.
func (s *Store[S]) List(ctx context.Context, o ListOptions) iter.Seq2[Head, error] {
	o = o.clone()
	return func(yield func(Head, error) bool) { s.db.list(ctx, s.kind, o, yield) }
}

// List is like [Store.List], but works for any kind. The kind must be registered to filter by
// Label. For a kind that is not registered, each call reads all heads.
func (db *DB) List(ctx context.Context, kind string, o ListOptions) iter.Seq2[Head, error] {
	kind, o = strings.Clone(kind), o.clone()
	return func(yield func(Head, error) bool) { db.list(ctx, db.kinds.any(kind), o, yield) }
}

// clone returns o with strings of its own, for an iterator that outlives the call.
func (o ListOptions) clone() ListOptions {
	o.Prefix, o.After, o.Label, o.Phase = strings.Clone(o.Prefix), strings.Clone(o.After), strings.Clone(o.Label), strings.Clone(o.Phase)
	return o
}

func (db *DB) list(ctx context.Context, k *kind, o ListOptions, yield func(Head, error) bool) {
	db.currentHeads(ctx, k, catalog.Filter{Prefix: o.Prefix, After: o.After, Limit: o.Limit, Deleted: o.Deleted,
		Label: o.Label, Phase: o.Phase, Since: o.Since, Until: o.Until, Newest: o.Newest})(yield)
}

// currentHeads is like kind.heads, but first makes sure that this process still owns the store,
// since the indexes in memory lack the writes of a later owner.
func (db *DB) currentHeads(ctx context.Context, k *kind, f catalog.Filter) iter.Seq2[Head, error] {
	return func(yield func(Head, error) bool) {
		if !db.closed.Load() { // Otherwise heads returns ErrClosed.
			if err := db.awaitHeld(ctx, db.timeout.now()); err != nil {
				yield(Head{}, outwardf("list %s: %w", k.name, err))
				return
			}
		}
		k.heads(ctx, f)(yield)
	}
}

// heads returns the heads of the machines that match f, with the same errors as List.
func (k *kind) heads(ctx context.Context, f catalog.Filter) iter.Seq2[Head, error] {
	return func(yield func(Head, error) bool) {
		err := k.catalog.List(ctx, f, func(e *catalog.Entry) bool {
			switch {
			case e.BadHead:
				return yield(Head{Kind: k.name, ID: e.ID}, corrupt(k, e.ID, "head", e.Seq, e.Err))
			case e.Err != nil:
				return yield(Head{Kind: k.name, ID: e.ID}, e.Err)
			}
			h := publicHead(k, e.ID, e.Seq, &e.Head)
			h.Pos, h.Phase = e.Pos, e.Phase
			return yield(h, nil)
		})
		if err != nil {
			yield(Head{}, outwardf("list %s: %w", k.name, err))
		}
	}
}
