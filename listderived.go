package savepoint

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/liap-tui/savepoint/internal/callback"
	"github.com/liap-tui/savepoint/internal/record"
)

// A stored head contains the phase and the labels as computed by the version of the kind that wrote
// it. After the version is raised, the current version has to compute them again from the state.
// The results are called derived values. They are cached in memory. For a large kind they are also
// stored in the head, in a field that other versions ignore. Storing them adds no record and does
// not migrate the machine.

const (
	derivedBatch   = 1024     // heads that are queued before waiting for them
	derivedAtClose = 16 << 10 // the most that Close stores
)

// phaseKnown reports whether the stored h.Phase is certain to be the phase that Load would report.
// It is not certain if the machine has yet to be migrated, because a migration may rename the
// phase.
func phaseKnown(k *kind, h *record.Head) bool {
	return !k.upcasts(h.Version) || h.Deleted || k.untyped() || !k.phases && h.Phase == ""
}

// labelsKnown reports whether Head.Labels was computed by this version of the kind.
func labelsKnown(k *kind, h *record.Head) bool {
	return h.Labels != nil && h.Version == k.packed || h.Deleted
}

// headValues is what is known about a machine's phase and labels without rebuilding its state.
type headValues struct {
	phase            string // as stored, if noPhase is set
	labels           []string
	noPhase, noLabel bool // the value has to be derived
}

// valuesOf returns the phase and the labels of the machine with the stored head h.
func (k *kind) valuesOf(id string, h *record.Head) headValues {
	v := headValues{h.Phase, h.Labels, !phaseKnown(k, h), k.labels != nil && !labelsKnown(k, h)}
	if !v.noPhase && !v.noLabel {
		return v
	}
	d := k.derived.get(id, h.Digest)
	if d == nil {
		d = k.derivedIn(h)
	}
	if d != nil && v.noPhase {
		v.phase, v.noPhase = d.Phase, false
	}
	if d != nil && v.noLabel && d.Labels != nil {
		v.labels, v.noLabel = d.Labels, false
	}
	return v
}

// derivedIn returns the values that this version of the kind has stored in h, or nil.
func (k *kind) derivedIn(h *record.Head) *record.Derived {
	if h.Derived == nil || h.Derived.Version != k.packed || k.untyped() {
		return nil
	}
	return h.Derived
}

// derivedCache holds the phases and labels that were recomputed for machines of an older version,
// and that are not stored in the machines' heads.
type derivedCache struct {
	mu       sync.Mutex
	byID     map[string]derivedEntry
	unstored []string // IDs that have not been considered for storing
}

// A derivedEntry holds the recomputed phase and labels of one machine. They are valid only as long
// as the digest of the machine's records equals digest.
type derivedEntry struct {
	digest record.Digest
	values *record.Derived
}

func (c *derivedCache) get(id string, digest record.Digest) *record.Derived {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.byID[id]; e.digest == digest {
		return e.values
	}
	return nil
}

func (c *derivedCache) add(id string, e derivedEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byID == nil {
		c.byID = map[string]derivedEntry{}
	}
	id = strings.Clone(id)
	c.byID[id], c.unstored = e, append(c.unstored, id)
}

// next returns the first n IDs in c.unstored, or all if there are fewer.
func (c *derivedCache) next(n int) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.unstored[:min(n, len(c.unstored))])
}

// done removes the first n IDs from c.unstored, and the given entries from the cache.
func (c *derivedCache) done(n int, stored map[string]*record.Derived) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unstored = c.unstored[min(n, len(c.unstored)):]
	for id, values := range stored {
		if c.byID[id].values == values {
			delete(c.byID, id)
		}
	}
	if len(c.byID) == 0 {
		c.byID, c.unstored = nil, nil // A map never shrinks.
	}
}

// derive rebuilds a machine, bypassing the cache, to compute its phase and labels with the current
// version. It returns the head that Load would return, and the labels. The labels are nil if the
// kind has none or Kind.Labels fails.
func (db *DB) derive(ctx context.Context, k *kind, id string) (h Head, labels []string, err error) {
	r, err := db.reach(ctx, k, id, Latest())
	if err != nil {
		return h, nil, err
	}
	h = publicHead(k, id, r.seq, &r.head)
	h.Pos = r.pos
	if h.Deleted {
		return h, r.latest.Labels, nil
	}
	d, labelsErr := db.deriveFrom(k, id, &r.head, &r.st)
	if labelsErr != nil {
		db.warnUnlabeled(k, id, labelsErr)
	}
	if !phaseKnown(k, &r.latest) || k.labels != nil && !labelsKnown(k, &r.latest) {
		db.remember(k, id, &r.latest, d)
	}
	h.Phase = d.Phase
	return h, d.Labels, nil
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

func (db *DB) warnUnlabeled(k *kind, id string, why error) {
	db.log.Warn("cannot compute the labels of a machine, so List will not find it by label", "kind", k.name, "id", id, "error", why)
}

// remember caches d, the recomputed phase and labels of the machine with head h, and starts a
// background task that stores them. It does nothing if h already contains them.
func (db *DB) remember(k *kind, id string, h *record.Head, d *record.Derived) {
	if d.Equal(k.derivedIn(h)) {
		return
	}
	k.derived.add(id, derivedEntry{h.Digest, d})
	db.upkeep.start(db, upkeepTask{k, "store derived values"}, func(ctx context.Context) error {
		return db.storeDerived(ctx, k, -1)
	})
}

// checkDerived recomputes the phase and labels of *st, a machine's latest state, and compares them
// with the values in h.Derived. They differ if a release has changed Phase, Labels or a migration
// without raising the version, typically to replace a faulty release. Other machines are then
// probably affected too, so checkDerived starts a survey that recomputes the values of all
// machines.
func (db *DB) checkDerived(k *kind, id string, h *record.Head, st *any) {
	stored := k.derivedIn(h)
	if stored == nil || h.Deleted {
		return
	}
	d, err := db.deriveFrom(k, id, h, st)
	samePhase := phaseKnown(k, h) || d.Phase == stored.Phase
	if err != nil || samePhase && (d.Labels == nil || stored.Labels == nil || slices.Equal(d.Labels, stored.Labels)) {
		return
	}
	db.remember(k, id, h, d)
	if !k.survey.distrust.Swap(true) {
		db.log.Warn("the phase or labels that List has stored for a migrated machine are out of date, probably because Phase, Labels or a migration changed without a new Kind.Version: recomputing them in the background for all machines that an older version wrote",
			"kind", k.name, "id", id)
		db.startSurvey(k)
	}
}

// storeDerived stores cached phases and labels in the heads of their machines. It handles about
// limit machines, or all if limit is negative. For a small kind it stores nothing and the values
// stay in the cache, so that reading such a kind never causes a write.
func (db *DB) storeDerived(ctx context.Context, k *kind, limit int) error {
	if err := k.derivedStoring.Acquire(ctx, db.callbacks, callback.Library); err != nil {
		return err
	}
	defer k.derivedStoring.Release()
	for n := 0; limit < 0 || n < limit; n += derivedBatch {
		ids := k.derived.next(derivedBatch)
		if len(ids) == 0 {
			break
		}
		var stored map[string]*record.Derived
		if db.writable() == nil {
			large, err := db.isLarge(ctx, k)
			if large {
				stored, err = db.storeDerivedOf(ctx, k, ids)
			}
			if err != nil {
				return err
			}
		}
		k.derived.done(len(ids), stored)
	}
	return nil
}

// storeDerivedOf stores the cached phases and labels of the given machines in their heads. It
// returns the values that it has stored, by machine ID.
func (db *DB) storeDerivedOf(ctx context.Context, k *kind, ids []string) (stored map[string]*record.Derived, err error) {
	type queued struct {
		machine *machine
		ack     *Ack
		values  *record.Derived
	}
	var writes []queued
	for _, id := range ids {
		var w queued
		w.machine, w.ack, err = db.amendHead(ctx, k.at(id), func(h *record.Head, _ uint64) bool {
			w.values = k.derived.get(id, h.Digest)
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
		case err == nil && !(w.ack.resolved() && w.ack.retry()): // not a conflict with another process
			err = failed
		}
		_ = db.dropUnused(ctx, w.machine) // It only fails when ctx is done.
	}
	return stored, err
}
