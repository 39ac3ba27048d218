package savepoint

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/run/sampling"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// clone returns o with strings of its own, for an iterator that outlives the call.
func (o ListOptions) clone() ListOptions {
	o.Prefix = strings.Clone(o.Prefix)
	o.After = strings.Clone(o.After)
	o.Label = strings.Clone(o.Label)
	o.Phase = strings.Clone(o.Phase)
	return o
}

func (db *DB) list(ctx context.Context, k *kind, o ListOptions, yield func(Head, error) bool) {
	db.currentHeads(ctx, k, catalog.Filter{Prefix: o.Prefix, After: o.After, Limit: o.Limit, Deleted: o.Deleted,
		Label: o.Label, Phase: o.Phase, Since: o.Since, Until: o.Until, Newest: o.Newest})(yield)
}

// currentHeads is like kind.heads, but first makes sure that this process still owns the database,
// since the indexes in memory lack the writes of a later owner.
func (db *DB) currentHeads(ctx context.Context, k *kind, f catalog.Filter) iter.Seq2[Head, error] {
	return func(yield func(Head, error) bool) {
		if !db.closed.Load() { // Otherwise heads returns ErrClosed.
			if err := db.awaitOwnership(ctx, db.timeout.now()); err != nil {
				yield(Head{}, outwardf("list %s: %w", k.name, err))
				return
			}
		}
		k.heads(ctx, f)(yield)
	}
}

// othersWrite reports whether other processes may write to the database.
func (db *DB) othersWrite() bool {
	return db.opt.Shared || (db.opt.ReadOnly && db.opt.Engine != nil)
}

// cataloged implements [catalog.Machines], which documents the methods.
type cataloged struct {
	db   *DB
	kind *kind
}

func (c cataloged) Reopened(id string) { c.kind.timers.Recheck(id) }

func (c cataloged) Derive(ctx context.Context, id string) (out catalog.Derivation, err error) {
	db, k := c.db, c.kind
	r, err := db.reach(ctx, k, id, Latest())
	if unreadable(err) || errors.Is(err, ErrNotFound) {
		return catalog.Derivation{Entry: catalog.Entry{ID: id, Err: err}, Corrupt: damaged(err), Missing: !unreadable(err)}, nil
	} else if err != nil {
		return out, err
	}
	out.Entry = catalog.Entry{ID: id, Seq: r.seq, Pos: r.pos, Head: r.head, Phase: r.head.Phase}
	if r.head.Deleted {
		out.Labels = r.latest.Labels
		return out, nil
	}
	d, labelsErr := db.deriveFrom(k, id, &r.head, &r.st)
	if labelsErr != nil {
		k.catalog.WarnUnlabeled(id, labelsErr)
	}
	if !k.catalog.PhaseKnown(&r.latest) || (k.labels != nil && !k.catalog.LabelsKnown(&r.latest)) {
		k.catalog.Remember(id, &r.latest, d)
	}
	out.Phase, out.Labels = d.Phase, d.Labels
	if k.catalog.TrustsOlder(&r.latest) && !k.upcasts(r.latest.Version) { // deriveFrom has kept the stored phase.
		if phase, err := db.phaseOfRebuilt(k, id, &r.st); err == nil {
			out.Phase = phase
		}
	}
	return out, nil
}

// deriveFrom computes the phase and labels of the state *st, whose head is h. If Kind.Labels fails,
// it returns the error together with a result that has only the phase.
func (db *DB) deriveFrom(k *kind, id string, h *record.Head, st *any) (d *record.Derived, err error) {
	named := publicHead(k, id, 0, h)
	db.renamePhase(k, &named, st)
	d = &record.Derived{Version: k.packed, Phase: named.Phase}
	if k.labels != nil {
		err = db.callbacks.Run(func() (err error) {
			d.Labels, err = db.labelsOfState(k, id, st)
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
func (db *DB) checkDerived(k *kind, id string, h *record.Head, st *any) {
	stored := k.catalog.DerivedIn(h)
	if stored == nil || h.Deleted {
		return
	}
	d, err := db.deriveFrom(k, id, h, st)
	if err != nil {
		return
	}
	samePhase := k.catalog.PhaseKnown(h) || d.Phase == stored.Phase
	sameLabels := d.Labels == nil || stored.Labels == nil || slices.Equal(d.Labels, stored.Labels)
	if samePhase && sameLabels {
		return
	}
	k.catalog.Remember(id, h, d)
	k.catalog.Distrust(id)
}

func (c cataloged) StoreDerived(ctx context.Context, ids []string, values func(string, record.Digest) *record.Derived) (stored map[string]*record.Derived, err error) {
	db, k := c.db, c.kind
	type queued struct {
		machine *machine
		ack     *Ack
		values  *record.Derived
	}
	var writes []queued
	for _, id := range ids {
		var w queued
		w.machine, w.ack, err = db.amendHead(ctx, k.at(id), func(h *record.Head, _ uint64) bool {
			w.values = values(id, h.Digest)
			if w.values == nil || w.values.Equal(h.Derived) {
				return false
			}
			h.Derived = w.values
			return true
		})
		if unreadable(err) { // Calls that need the machine will report the error.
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
			stored[w.machine.id] = w.values
		case err == nil && !(w.ack.resolved() && w.ack.lostToOtherProcess()): // not a conflict with another process
			err = failed
		}
		_ = db.dropUnused(ctx, w.machine) // It only fails when ctx is done.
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

// listedAs computes the phase and labels that the head h should contain. *st is the state after
// record seq. It calls Kind.Labels only if h has stored labels to compare the result with.
func (db *DB) listedAs(k *kind, id string, seq uint64, h *record.Head, st *any) (l catalog.Listed, err error) {
	if k.patched != nil { // The document contains what the functions returned when it was saved.
		if st, err = k.redescribed(*st); err != nil {
			return l, err
		}
	}
	l.Seq = seq
	if l.Phase, err = db.phaseOfRebuilt(k, id, st); err == nil && k.labels != nil && k.catalog.LabelsKnown(h) {
		l.Labels, _ = db.labelsOfState(k, id, st) // If it fails, the next write reports that.
	}
	return l, err
}

// redescribed returns a copy of st, a state of package keep, with an up-to-date phase and labels.
// Package keep stores those values inside the state, so redescribed decodes the game and encodes it
// again, as the current code would save it.
func (k *kind) redescribed(st any) (*any, error) {
	enc, err := k.encode(k.value(st))
	if err == nil {
		enc, err = k.patched.Normalize(k.withoutOrigin(enc))
	}
	if err == nil {
		st, err = k.decode(enc)
	}
	return &st, err
}

// listedByState reports whether the kind has a Phase or a Labels function.
func (k *kind) listedByState() bool { return k.phases || k.labels != nil }

// canBeStale reports whether h could be a stale head: List uses the phase or labels in h as they
// are stored, although Kind.Phase or Kind.Labels might now return something else. That is expected
// of a machine that was handed back to the previous release.
func canBeStale(k *kind, h *record.Head) bool {
	hasListedValues := k.listedByState() || h.Phase != ""
	if !hasListedValues || h.Deleted || h.HandedBack {
		return false
	}
	return !k.upcasts(h.Version) && !k.untyped()
}

// checkRebuilt checks whether the phase and labels in a machine's head agree with r, its freshly
// rebuilt latest state. For package keep, the check costs an extra decoding and encoding of the
// game, so only the kind's first rebuilds are checked, and those that FinalAsStored affects.
func (db *DB) checkRebuilt(k *kind, id string, r *rebuiltState) {
	db.checkDerived(k, id, &r.latest, &r.st)
	switch {
	case !k.stale.watching.Load():
	case k.catalog.TrustsOlder(&r.latest):
		if k.stale.migrating.Load() == 0 {
			db.checkListed(k, id, r.seq, &r.latest, &r.st)
		}
	case canBeStale(k, &r.latest) && (k.patched == nil || sampling.KeepRebuilds.First(&k.stale.rebuilds)):
		db.checkListed(k, id, r.seq, &r.latest, &r.st)
	}
}

// checkHead compares the phase and labels in a stored head h with the values computed from *st, the
// state after the machine's latest record seq. It updates the catalog accordingly. It returns a
// description of the difference, or "" if there is none.
func (db *DB) checkHead(k *kind, id string, seq uint64, h *record.Head, st *any) string {
	if !canBeStale(k, h) && !k.catalog.TrustsOlder(h) {
		return ""
	}
	return db.checkListed(k, id, seq, h, st)
}

// checkListed is like checkHead, for a head whose values lists are known to use.
func (db *DB) checkListed(k *kind, id string, seq uint64, h *record.Head, st *any) string {
	want, err := db.listedAs(k, id, seq, h, st)
	if err != nil {
		return ""
	}
	return k.catalog.CompareHead(db.background, id, h, want)
}
