package assembly

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/storage/heads"
)

// The methods of bridge.Results that save round trips.

func (b Bridge) Tips(ctx context.Context, kind string, ids []string) (map[string]bridge.Tip, error) {
	k := b.DB.Kinds.Find(kind)
	var keys []string
	for _, id := range ids {
		keys = append(keys, k.KeyOf(id))
	}
	slices.Sort(keys)
	tips := map[string]bridge.Tip{}
	for m, err := range heads.Lookup(ctx, b.DB.Engine, slices.Compact(keys)) {
		switch {
		case err != nil:
			return nil, savepoint.Outwardf("read heads of %s: %w", kind, err)
		case m.Missing():
		case m.Err != nil:
			return nil, core.Corrupt(k, m.ID, "head", m.Raw.Seq, m.Err)
		default:
			tips[m.ID] = bridge.Tip{Created: core.TimeOf(m.Head.Created), Seq: m.Raw.Seq}
		}
	}
	return tips, nil
}

func (b Bridge) Labeled(ctx context.Context, kind string) (bridge.LabelLister, error) {
	wrap := func(err error) error { return savepoint.Outwardf("list %s: %w", kind, err) }
	if b.DB.Closed.Load() {
		return nil, wrap(savepoint.ErrClosed)
	}
	// The index lacks the writes of a later owner.
	if err := b.DB.AwaitOwnership(ctx, b.DB.Timeout.Now()); err != nil {
		return nil, wrap(err)
	}
	search, err := b.DB.Kinds.Find(kind).Catalog.SearchLabels(ctx)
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

func (b Bridge) Sweeps(games, markers, name string) projection.Sweeps {
	k, m := b.DB.Kinds.Find(games), b.DB.Kinds.Find(markers)
	balance := func(ctx context.Context) (n int64, err error) {
		counts, err := b.DB.Engine.Counts(ctx)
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
		Notes:   b.DB.Notes,
		Name:    name,
		Rules:   fmt.Sprintln(k.Name, k.PackedVersion, k.Final, markers),
		Balance: balance,
		Eras:    b.DB.Eras,
	}
}

func (b Bridge) OnPurge(kind string, fn func(ctx context.Context, id string) error) {
	b.DB.Projections.OnPurge(kind, fn)
}
