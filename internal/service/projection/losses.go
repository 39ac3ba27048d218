package projection

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Purge records that a machine was purged before some projection had read all its records.
// Engines leave no trace of a purged machine in the feed. The ID is deliberately not stored: it may
// be personal data.
type Purge struct {
	Kind     string // as stored
	Seq, Pos uint64 // of the last record
	Earlier  int    // how many earlier entries of the same kind were merged into this one
}

var purgesNote = notes.Declare[[]Purge](listSpec(record.NotePurges))

// maxPurges limits the length of the stored list, which keeps growing while a projection is not
// running.
const maxPurges = 1000

type erasureHook struct {
	kind string
	fn   func(ctx context.Context, id string, purge bool) error
}

// OnErasure makes BeforePurge and BeforeRedact call fn for the machines of a kind.
func (r *Registry) OnErasure(kind string, fn func(ctx context.Context, id string, purge bool) error) {
	r.onErasure.Store(&erasureHook{kind, fn}, nil)
}

// BeforePurge gives the leaderboards a last chance to read a machine, which must not be locked.
func (r *Registry) BeforePurge(ctx context.Context, kind, id string) error {
	return r.beforeErasure(ctx, kind, id, true)
}

// BeforeRedact lets the leaderboards remove what they have copied from a machine, which must not be
// locked.
func (r *Registry) BeforeRedact(ctx context.Context, kind, id string) error {
	return r.beforeErasure(ctx, kind, id, false)
}

func (r *Registry) beforeErasure(ctx context.Context, kind, id string, purge bool) (err error) {
	for key := range r.onErasure.Range {
		if hook := key.(*erasureHook); hook.kind == kind && err == nil {
			err = hook.fn(ctx, id, purge)
		}
	}
	return err
}

// LogPurge records the upcoming purge of a machine if a projection has not read all its records. It
// must precede the purge, so that a crash cannot hide the loss. If the purge then fails, the entry
// is harmless: Purged ignores it as long as the record exists. last describes the machine's last
// record, and is called only if there are projections.
func (r *Registry) LogPurge(ctx context.Context, last func() (Purge, error)) error {
	r.BeforeRemoval(ctx)
	positions, err := r.positions(ctx)
	if err != nil || len(positions) == 0 {
		return err
	}
	slowest := slices.Min(slices.Collect(maps.Values(positions)))
	purge, err := last()
	if err != nil || purge.Pos <= slowest {
		return err
	}
	return purgesNote.Update(ctx, r.env.Notes, func(stored *[]Purge) error {
		all := slices.DeleteFunc(*stored, func(p Purge) bool { return p.Pos <= slowest })
		if i, found := slices.BinarySearchFunc(all, purge.Pos, func(p Purge, pos uint64) int { return cmp.Compare(p.Pos, pos) }); !found {
			all = slices.Insert(all, i, purge)
		}
		*stored = mergePurges(all)
		return nil
	})
}

// mergePurges shortens a list that is too long, by merging the oldest entries into later ones.
func mergePurges(all []Purge) []Purge {
	for i := 0; i < len(all) && len(all) > maxPurges; {
		later := all[i+1:]
		if j := slices.IndexFunc(later, func(p Purge) bool { return p.Kind == all[i].Kind }); j >= 0 {
			later[j].Earlier += all[i].Earlier + 1
			all = slices.Delete(all, i, i+1)
		} else {
			i++
		}
	}
	return all
}

// Purged returns the machines that were purged before a projection read them. records is what the
// feed returned for the positions in the range (after, upTo]. There is one entry for each purged
// machine whose last record was in that range and is missing from records.
func (r *Registry) Purged(ctx context.Context, records []engine.Record, after, upTo uint64) ([]Purge, error) {
	if after+uint64(len(records)) >= upTo { // no position is missing
		return nil, nil
	}
	all, err := purgesNote.Read(ctx, r.env.Notes)
	return slices.DeleteFunc(all, func(p Purge) bool {
		_, exists := slices.BinarySearchFunc(records, p.Pos, func(r engine.Record, pos uint64) int { return cmp.Compare(r.Pos, pos) })
		return exists || p.Pos <= after || p.Pos > upTo
	}), err
}
