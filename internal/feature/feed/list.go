package feed

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/run/sampling"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Clone returns o with strings of its own, for an iterator that outlives the call.
func (o ListOptions) Clone() ListOptions {
	o.Prefix = strings.Clone(o.Prefix)
	o.After = strings.Clone(o.After)
	o.Label = strings.Clone(o.Label)
	o.Phase = strings.Clone(o.Phase)
	return o
}

func ListKind(ctx context.Context, db *core.DB, k *core.Kind, o ListOptions, yield func(savepoint.Head, error) bool) {
	CurrentHeads(ctx, db, k, catalog.Filter{Prefix: o.Prefix, After: o.After, Limit: o.Limit, Deleted: o.Deleted,
		Label: o.Label, Phase: o.Phase, Since: o.Since, Until: o.Until, Newest: o.Newest})(yield)
}

// CurrentHeads is like kind.heads, but first makes sure that this process still owns the database,
// since the indexes in memory lack the writes of a later owner.
func CurrentHeads(ctx context.Context, db *core.DB, k *core.Kind, f catalog.Filter) iter.Seq2[savepoint.Head, error] {
	return func(yield func(savepoint.Head, error) bool) {
		if !db.Closed.Load() { // Otherwise heads returns ErrClosed.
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

// Machines implements [catalog.Machines], which documents the methods.
type Machines struct {
	DB   *core.DB
	Kind *core.Kind
}

func (c Machines) Reopened(id string) { c.Kind.Timers.Recheck(id) }

func (c Machines) Derive(ctx context.Context, id string) (out catalog.Derivation, err error) {
	db, k := c.DB, c.Kind
	r, err := history.Reach(ctx, db, k, id, history.Latest())
	if core.IsUnreadable(err) || errors.Is(err, savepoint.ErrNotFound) {
		return catalog.Derivation{Entry: catalog.Entry{ID: id, Err: err}, Corrupt: core.IsDamaged(err), Missing: !core.IsUnreadable(err)}, nil
	} else if err != nil {
		return out, err
	}
	out.Entry = catalog.Entry{ID: id, Seq: r.Seq, Pos: r.Pos, Head: r.Head, Phase: r.Head.Phase}
	if r.Head.Deleted {
		out.Labels = r.Latest.Labels
		return out, nil
	}
	d, labelsErr := deriveFrom(db, k, id, &r.Head, &r.State)
	if labelsErr != nil {
		k.Catalog.WarnUnlabeled(id, labelsErr)
	}
	if !k.Catalog.PhaseKnown(&r.Latest) || (k.Labels != nil && !k.Catalog.LabelsKnown(&r.Latest)) {
		k.Catalog.Remember(id, &r.Latest, d)
	}
	out.Phase, out.Labels = d.Phase, d.Labels
	if k.Catalog.TrustsOlder(&r.Latest) && !k.Upcasts(r.Latest.Version) { // deriveFrom has kept the stored phase.
		if phase, err := db.PhaseOfRebuilt(k, id, &r.State); err == nil {
			out.Phase = phase
		}
	}
	return out, nil
}

// deriveFrom computes the phase and labels of the state *st, whose head is h. If Kind.Labels fails,
// it returns the error together with a result that has only the phase.
func deriveFrom(db *core.DB, k *core.Kind, id string, h *record.Head, st *any) (d *record.Derived, err error) {
	named := core.PublicHead(k, id, 0, h)
	db.RenamePhase(k, &named, st)
	d = &record.Derived{Version: k.PackedVersion, Phase: named.Phase}
	if k.Labels != nil {
		err = db.Callbacks.Run(func() (err error) {
			d.Labels, err = db.LabelsOfState(k, id, st)
			return err
		})
	}
	return d, err
}

// checkDerived recomputes the phase and labels of *st, a machine's latest state, and compares them
// with the values in h.Derived. They differ if a release has changed Phase, Labels or a migration
// without raising the version, typically to replace a faulty release. Other machines are then
// probably affected too, so checkDerived starts a survey that recomputes the values of all
// machines.
func checkDerived(db *core.DB, k *core.Kind, id string, h *record.Head, st *any) {
	stored := k.Catalog.DerivedIn(h)
	if stored == nil || h.Deleted {
		return
	}
	d, err := deriveFrom(db, k, id, h, st)
	if err != nil {
		return
	}
	samePhase := k.Catalog.PhaseKnown(h) || d.Phase == stored.Phase
	sameLabels := d.Labels == nil || stored.Labels == nil || slices.Equal(d.Labels, stored.Labels)
	if samePhase && sameLabels {
		return
	}
	k.Catalog.Remember(id, h, d)
	k.Catalog.Distrust(id)
}

func (c Machines) StoreDerived(ctx context.Context, ids []string, values func(string, record.Digest) *record.Derived) (stored map[string]*record.Derived, err error) {
	db, k := c.DB, c.Kind
	type queued struct {
		machine *core.Machine
		ack     *core.Ack
		values  *record.Derived
	}
	var writes []queued
	for _, id := range ids {
		var w queued
		w.machine, w.ack, err = db.AmendHead(ctx, k.At(id), func(h *record.Head, _ uint64) bool {
			w.values = values(id, h.Digest)
			if w.values == nil || w.values.Equal(h.Derived) {
				return false
			}
			h.Derived = w.values
			return true
		})
		if core.IsUnreadable(err) { // Calls that need the machine will report the error.
			err = nil
		}
		if err != nil {
			break
		}
		if w.ack != nil {
			writes = append(writes, w)
		}
	}
	stored = map[string]*record.Derived{}
	for _, w := range writes {
		switch _, failed := w.ack.Wait(ctx); {
		case failed == nil:
			stored[w.machine.ID] = w.values
		case err == nil && !(w.ack.Resolved() && w.ack.LostToOtherProcess()): // not a conflict with another process
			err = failed
		}
		_ = db.DropUnused(ctx, w.machine) // It only fails when ctx is done.
	}
	return stored, err
}

// List, RunTimers and retention read a machine's phase and labels from its stored head. If
// Kind.Phase or Kind.Labels changes without a new version, the stored values are out of date, and
// the head is called stale. Only the machine's state can reveal that, so the head is compared with
// the state whenever the latest state is rebuilt.
//
// Stale heads are reported, not repaired. A process that only reads a machine must not change it:
// the process may be a faulty release, or may share the database with a release that computes
// different values.

// ListedAs computes the phase and labels that the head h should contain. *st is the state after
// record seq. It calls Kind.Labels only if h has stored labels to compare the result with.
func ListedAs(db *core.DB, k *core.Kind, id string, seq uint64, h *record.Head, st *any) (l catalog.Listed, err error) {
	if k.Patched != nil { // The document contains what the functions returned when it was saved.
		if st, err = redescribed(k, *st); err != nil {
			return l, err
		}
	}
	l.Seq = seq
	if l.Phase, err = db.PhaseOfRebuilt(k, id, st); err == nil && k.Labels != nil && k.Catalog.LabelsKnown(h) {
		l.Labels, _ = db.LabelsOfState(k, id, st) // If it fails, the next write reports that.
	}
	return l, err
}

// redescribed returns a copy of st, a state of package keep, with an up-to-date phase and labels.
// Package keep stores those values inside the state, so redescribed decodes the game and encodes it
// again, as the current code would save it.
func redescribed(k *core.Kind, st any) (*any, error) {
	enc, err := k.Encode(k.Value(st))
	if err == nil {
		enc, err = k.Patched.Normalize(k.WithoutOrigin(enc))
	}
	if err == nil {
		st, err = k.Decode(enc)
	}
	return &st, err
}

// ListedByState reports whether the kind has a Phase or a Labels function.
func ListedByState(k *core.Kind) bool { return k.HasPhase || k.Labels != nil }

// CanBeStale reports whether h could be a stale head: List uses the phase or labels in h as they
// are stored, although Kind.Phase or Kind.Labels might now return something else. That is expected
// of a machine that was handed back to the previous release.
func CanBeStale(k *core.Kind, h *record.Head) bool {
	hasListedValues := ListedByState(k) || h.Phase != ""
	if !hasListedValues || h.Deleted || h.HandedBack {
		return false
	}
	return !k.Upcasts(h.Version) && !k.Untyped()
}

// staleChecks is attached to a kind, and decides which of its rebuilds are checked for a stale head.
type staleChecks struct {
	started   atomic.Bool
	rebuilds  sampling.Counter
	migrating atomic.Int32 // see ExpectStale
}

// StartStaleChecks enables the checks of CheckRebuilt. Register calls it once it has corrected the
// phases that a rollback left.
func StartStaleChecks(k *core.Kind) { core.Attached[staleChecks](k).started.Store(true) }

// ExpectStale suspends the check of the heads that FinalAsStored trusts, until resume is called.
// Migrate loads such machines in order to correct them.
func ExpectStale(k *core.Kind) (resume func()) {
	checks := core.Attached[staleChecks](k)
	checks.migrating.Add(1)
	return func() { checks.migrating.Add(-1) }
}

// CheckRebuilt checks whether the phase and labels in a machine's head agree with r, its freshly
// rebuilt latest state. For package keep, the check costs an extra decoding and encoding of the
// game, so only the kind's first rebuilds are checked, and those that FinalAsStored affects.
func CheckRebuilt(db *core.DB, k *core.Kind, id string, r *core.RebuiltState) {
	checkDerived(db, k, id, &r.Latest, &r.State)
	checks := core.Attached[staleChecks](k)
	switch {
	case !checks.started.Load():
	case k.Catalog.TrustsOlder(&r.Latest):
		if checks.migrating.Load() == 0 {
			checkListed(db, k, id, r.Seq, &r.Latest, &r.State)
		}
	case CanBeStale(k, &r.Latest) && (k.Patched == nil || sampling.KeepRebuilds.First(&checks.rebuilds)):
		checkListed(db, k, id, r.Seq, &r.Latest, &r.State)
	}
}

// CheckHead compares the phase and labels in a stored head h with the values computed from *st, the
// state after the machine's latest record seq. It updates the catalog accordingly. It returns a
// description of the difference, or "" if there is none.
func CheckHead(db *core.DB, k *core.Kind, id string, seq uint64, h *record.Head, st *any) string {
	if !CanBeStale(k, h) && !k.Catalog.TrustsOlder(h) {
		return ""
	}
	return checkListed(db, k, id, seq, h, st)
}

// checkListed is like CheckHead, for a head whose values lists are known to use.
func checkListed(db *core.DB, k *core.Kind, id string, seq uint64, h *record.Head, st *any) string {
	want, err := ListedAs(db, k, id, seq, h, st)
	if err != nil {
		return ""
	}
	return k.Catalog.CompareHead(db.Background, id, h, want)
}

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

func List(ctx context.Context, db *core.DB, kind string, o ListOptions) iter.Seq2[savepoint.Head, error] {
	kind, o = strings.Clone(kind), o.Clone()
	return func(yield func(savepoint.Head, error) bool) { ListKind(ctx, db, db.Kinds.FindOrStub(kind), o, yield) }
}
