package tails

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/service/maintain"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// An earlier run leaves tails if it crashes, runs out of time, or has an older savepoint.

// coveredNote holds the position up to which no machine of a large kind has a tail that is not
// exempt. Without it, each start would read the heads of all finished machines.
var coveredNote = notes.Declare[uint64](notes.Spec{Name: record.NoteTails, What: "the position up to which a kind's machines have snapshots", IfCorrupt: notes.Ignore})

// Cover stores the tails of earlier runs, unless that has been done.
func (k *Keeper) Cover(ctx context.Context) error {
	if err := k.survey(ctx, noRest); err != nil {
		return err
	}
	return k.cover(ctx, noRest)
}

func (k *Keeper) cover(ctx context.Context, rest restFunc) error {
	env := &k.env
	if k.is(&k.covered) || !env.Machines.Writes() {
		return nil
	}
	var t tally
	defer t.logUnconfirmed(k)
	err := k.earlier(ctx, k.pass(k.ofEarlierRuns(env.Machines.MayStore), env.Machines.Store, &t, rest))
	if err = cmp.Or(t.failed, err); err != nil {
		return err
	}
	if t.machines[Foreign]+t.machines[Busy] > 0 {
		k.set(&k.waiting)
	}
	k.set(&k.covered)
	k.note(ctx, env.OpenedAt)
	return nil
}

// Closed records that the cache has no tails either, and that no more moves follow. It saves the
// next start some work.
func (k *Keeper) Closed(ctx context.Context) {
	if last, err := k.env.Catalog.LastPosition(ctx); err == nil && k.is(&k.covered) {
		k.note(ctx, last)
	}
}

// note sets the coveredNote of a large kind, but does not advance it past a machine that is
// Foreign or Busy. A failure costs only time.
func (k *Keeper) note(ctx context.Context, pos uint64) {
	env := &k.env
	if large, _ := env.Kind.IsLarge(ctx); !large || (pos > 0 && k.is(&k.waiting)) || env.Catalog.Writable() != nil {
		return
	}
	note := coveredNote.Of(env.Kind.Stored)
	if stored, err := note.Read(ctx, env.Catalog.Notes); err == nil && stored != pos {
		_ = note.Write(ctx, env.Catalog.Notes, pos)
	}
}

// survey reports the tails that a new release has to replay although they may follow other rules.
func (k *Keeper) survey(ctx context.Context, rest restFunc) error {
	env := &k.env
	if k.is(&k.surveyed) {
		return nil
	}
	versions, err := heads.Versions(ctx, env.Catalog.Engine, env.Kind.Number, 0)
	if err != nil || !slices.ContainsFunc(slices.Collect(maps.Keys(versions)), env.Machines.OtherRules) {
		return err
	}
	var t tally
	p := k.pass(k.ofEarlierRuns(func(h *heads.Stored) bool {
		return h.Err == nil && Has(&h.Head, h.Raw.Seq) && env.Machines.OtherRules(h.Head.Version)
	}), env.Machines.Judge, &t, rest)
	if err := p.InPlay(ctx); err != nil { // The note does not wait for those that are exempt.
		return err
	}
	if err := k.earlier(ctx, p); err != nil {
		return err
	}
	if k.set(&k.surveyed) || t.total == 0 {
		return nil
	}
	log := env.Catalog.Log.With("kind", env.Kind.Name, "machines", t.total)
	if unchanged := t.machines[Confirmed]; unchanged < t.total {
		log.Warn("machines lack a snapshot of the previous release's last moves, so a changed rule applies to those moves too: "+errs.RepeatDeploy, "unchanged", unchanged)
	} else {
		log.Info("machines lack a snapshot of the previous release's last moves, but this release computes the same states")
	}
	return nil
}

// ofEarlierRuns restricts selects to the machines that this run has not written to.
func (k *Keeper) ofEarlierRuns(selects func(*heads.Stored) bool) func(*heads.Stored) bool {
	return func(h *heads.Stored) bool { return !k.env.Machines.OwnMove(h.Raw.Pos) && selects(h) }
}

// earlier makes p visit the machines that earlier runs may have left with a tail. It reads all heads
// instead of the feed if that is less work, or if the note is missing or belongs to another history.
func (k *Keeper) earlier(ctx context.Context, p *maintain.Pass) error {
	env := &k.env
	after, err := coveredNote.Of(env.Kind.Stored).Read(ctx, env.Catalog.Notes)
	if err != nil {
		return err
	}
	machines, err := env.Kind.Count(ctx)
	if err != nil {
		return err
	}
	if after == 0 || env.OpenedAt < after || uint64(machines) <= env.OpenedAt-after {
		return p.Sweep(ctx, "", nil)
	}
	return p.Written(ctx, after, env.OpenedAt, nil)
}

// A visitFunc is Machines.Judge or Machines.Store.
type visitFunc func(ctx context.Context, ids []string) ([]Verdict, error)

// pass returns a Pass that calls visit with the selected machines, and adds the verdicts to t.
func (k *Keeper) pass(selects func(*heads.Stored) bool, visit visitFunc, t *tally, rest restFunc) *maintain.Pass {
	c := k.env.Catalog
	return &maintain.Pass{Catalog: c, Kind: k.env.Kind, Page: int(c.SweepSize()), Rest: rest, Select: selects,
		Visit: func(ctx context.Context, ids []string) error {
			for some := range slices.Chunk(ids, batch) {
				began := time.Now()
				verdicts, err := visit(ctx, some)
				t.add(some, verdicts, err)
				if err := rest(ctx, began); err != nil {
					return err
				}
			}
			return nil
		}}
}

func (k *Keeper) is(flag *bool) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return *flag
}

// set sets a flag of k, and reports whether it was set already.
func (k *Keeper) set(flag *bool) (was bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	was, *flag = *flag, true
	return was
}
