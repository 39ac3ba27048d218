package bridge

import (
	"context"
	"iter"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/history"
	values "github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/storage/heads"
)

// This file has what package leaderboard needs from a database. The kinds must be registered.

// CheckID returns an error that matches ErrBadID unless a machine can have the ID.
func (DB) CheckID(id string) error { return core.CheckID(id) }

// FinalPhases returns Kind.Final as a set, which the caller must not modify.
func (b DB) FinalPhases(kind string) map[string]bool { return b.core.Kinds.Find(kind).Final }

// PhaseOf calls Kind.Phase on a *savepoint.State[S].
func (b DB) PhaseOf(kind string, state any) (string, error) {
	k := b.core.Kinds.Find(kind)
	phase, err := k.PhaseOf(k.Value(state))
	return phase, values.Outward(err)
}

// KeepsEvents reports whether the strategy of a kind stores records.
func (b DB) KeepsEvents(kind string) bool {
	return values.KeepsEvents(b.core.Kinds.Find(kind).Strategy)
}

// Tips reads the durable heads of several machines together, and returns them by ID. It omits
// the machines that do not exist, and fails if a head is corrupt.
func (b DB) Tips(ctx context.Context, kind string, ids []string) (map[string]exchange.Tip, error) {
	k := b.core.Kinds.Find(kind)
	var keys []string
	for _, id := range ids {
		keys = append(keys, k.KeyOf(id))
	}
	slices.Sort(keys)
	tips := map[string]exchange.Tip{}
	for m, err := range heads.Lookup(ctx, b.core.Engine, slices.Compact(keys)) {
		switch {
		case err != nil:
			return nil, values.Outwardf("read heads of %s: %w", kind, err)
		case m.Missing():
		case m.Err != nil:
			return nil, core.Corrupt(k, m.ID, "head", m.Raw.Seq, m.Err)
		default:
			reused := m.Head.Life > 1 || (m.Head.Life == 1 && !m.Head.Deleted)
			tips[m.ID] = exchange.Tip{Created: core.TimeOf(m.Head.Created), Seq: m.Raw.Seq, Reused: reused}
		}
	}
	return tips, nil
}

// Labeled prepares a series of lists by label. It looks for the writes of other processes once,
// whereas Store.List does so at each call.
func (b DB) Labeled(ctx context.Context, kind string) (exchange.LabelLister, error) {
	wrap := func(err error) error { return values.Outwardf("list %s: %w", kind, err) }
	if b.core.Closed.Load() {
		return nil, wrap(savepoint.ErrClosed)
	}
	// The index lacks the writes of a later owner.
	if err := b.core.AwaitOwnership(ctx, b.core.Timeout.Now()); err != nil {
		return nil, wrap(err)
	}
	search, err := b.core.Kinds.Find(kind).Catalog.SearchLabels(ctx)
	if err != nil {
		return nil, wrap(err)
	}
	return func(label string, page int) iter.Seq2[string, error] {
		return func(yield func(string, error) bool) {
			err := search.List(ctx, label, page, func(e *catalog.Entry) bool {
				return e.Err != nil || yield(e.ID, nil)
			})
			if err != nil {
				yield("", wrap(err))
			}
		}
	}, nil
}

// Sweeps returns the stored record of the sweeps of the leaderboard whose projection has the name.
func (b DB) Sweeps(games, markers, name string) projection.Sweeps {
	k, m := b.core.Kinds.Find(games), b.core.Kinds.Find(markers)
	balance := func(ctx context.Context) (n int64, err error) {
		counts, err := b.core.Engine.Counts(ctx)
		for _, c := range counts {
			mayBeFinal := k.Final[c.Phase] || c.Phase == engine.OtherPhases || k.Upcasts(c.Schema)
			if c.Kind == k.Number && mayBeFinal {
				n += c.Machines
			} else if c.Kind == m.Number {
				n -= c.Machines
			}
		}
		return n, err
	}
	return projection.Sweeps{
		Notes:   b.core.Notes,
		Name:    name,
		Rules:   projection.Rules(k.Name, k.PackedVersion, k.Final, markers),
		Balance: balance,
		Eras:    b.core.Eras,
	}
}

// OnErasure makes Store.Purge, Store.Redact and retention call fn before they lock a machine of the
// kind. If fn fails, the machine stays as it is.
func (b DB) OnErasure(kind string, fn func(ctx context.Context, id string, purge bool) error) {
	b.core.Projections.OnErasure(kind, fn)
}

// Lives returns the lives of a machine, starting with the one that record from belongs to. It
// runs none of the application's code.
func (b DB) Lives(ctx context.Context, kind, id string, from uint64) (exchange.Lives, error) {
	lives, err := history.LivesFrom(ctx, b.core, b.core.Kinds.Find(kind), id, from)
	return lives, values.Outward(err)
}

// SnapshotState returns the *savepoint.State[S] in the snapshot at record seq. Unlike Store.At,
// it also does so for a deleted machine, whose snapshot has the state before the deletion. The
// phase is as stored.
func (b DB) SnapshotState(ctx context.Context, kind, id string, seq uint64) (any, error) {
	st, err := history.SnapshotState(ctx, b.core, b.core.Kinds.Find(kind), id, seq)
	return st, values.Outward(err)
}
