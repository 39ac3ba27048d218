package catalog

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// A stored head contains the phase and the labels as computed by the version of the kind that wrote
// it. After the version is raised, the current version has to compute them again from the state.
// The results are called derived values. They are cached in memory. For a large kind they are also
// stored in the head, in a field that other versions ignore. Storing them adds no record and does
// not migrate the machine.

var (
	derivedBatch   = threshold.New("catalog.derivedBatch", 1024, 1)     // heads that are queued before waiting for them
	derivedAtClose = threshold.New("catalog.derivedAtClose", 16<<10, 1) // the most that Close stores
)

// PhaseKnown reports whether lists use the stored h.Phase. They normally do not if the machine has
// yet to be migrated, because a migration may rename the phase.
func (k *Kind) PhaseKnown(h *record.Head) bool {
	return !k.Upcasts(h.Version) || h.Deleted || k.Untyped || (!k.Phases && h.Phase == "") || k.asStored(h.Phase)
}

// LabelsKnown reports whether lists use the stored h.Labels. They normally do only if this version
// of the kind has computed them.
func (k *Kind) LabelsKnown(h *record.Head) bool {
	return (h.Labels != nil && (h.Version == k.Version || k.TrustsOlder(h))) || h.Deleted
}

// headValues is what is known about a machine's phase and labels without rebuilding its state.
type headValues struct {
	phase            string // as stored, if noPhase is set
	labels           []string
	noPhase, noLabel bool // the value has to be derived
}

// valuesOf returns the phase and the labels of the machine with the stored head h.
func (k *Kind) valuesOf(id string, h *record.Head) headValues {
	v := headValues{h.Phase, h.Labels, !k.PhaseKnown(h), k.Labels && !k.LabelsKnown(h)}
	if !v.noPhase && !v.noLabel {
		return v
	}
	d := k.derived.get(id, h.Digest)
	if d == nil {
		d = k.DerivedIn(h)
	}
	if d != nil && v.noPhase {
		v.phase, v.noPhase = d.Phase, false
	}
	if d != nil && v.noLabel && d.Labels != nil {
		v.labels, v.noLabel = d.Labels, false
	}
	return v
}

// Phase returns the phase of the machine with the stored head h. If the phase has to be derived
// first, known is false and phase is the stored one.
func (k *Kind) Phase(id string, h *record.Head) (phase string, known bool) {
	v := k.valuesOf(id, h)
	return v.phase, !v.noPhase
}

// Distrust starts a survey that recomputes the derived values of all machines, because the values
// stored for the machine id have proved wrong.
func (k *Kind) Distrust(id string) {
	if !k.survey.distrust.Swap(true) {
		k.catalog.Log.Warn("the phase or labels that List has stored for a migrated machine are out of date, probably because Phase, Labels or a migration changed without a new Kind.Version; recomputing them in the background",
			"kind", k.Name, "id", id)
		k.StartSurvey()
	}
}

// DerivedIn returns the values that this version of the kind has stored in h, or nil.
func (k *Kind) DerivedIn(h *record.Head) *record.Derived {
	if h.Derived == nil || h.Derived.Version != k.Version || k.Untyped {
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

// WarnUnlabeled logs that the labels of a machine cannot be computed.
func (k *Kind) WarnUnlabeled(id string, why error) {
	k.catalog.Log.Warn("cannot compute the labels of a machine, so List will not find it by label", "kind", k.Name, "id", id, "error", why)
}

// Remember caches d, the recomputed phase and labels of the machine with head h, and starts a
// background task that stores them. It does nothing if h already contains them.
func (k *Kind) Remember(id string, h *record.Head, d *record.Derived) {
	if d.Equal(k.DerivedIn(h)) {
		return
	}
	k.derived.add(id, derivedEntry{h.Digest, d})
	k.catalog.Tasks.Request(k, "store derived values", func(ctx context.Context) error {
		return k.storeDerived(ctx, -1)
	})
}

// storeDerived stores cached phases and labels in the heads of their machines. It handles about
// limit machines, or all if limit is negative. For a small kind it stores nothing and the values
// stay in the cache, so that reading such a kind never causes a write.
func (k *Kind) storeDerived(ctx context.Context, limit int) error {
	if err := k.derivedStoring.Acquire(ctx, k.catalog.Callbacks, callback.Library); err != nil {
		return err
	}
	defer k.derivedStoring.Release()
	for n := 0; limit < 0 || n < limit; n += derivedBatch {
		ids := k.derived.next(derivedBatch)
		if len(ids) == 0 {
			break
		}
		var stored map[string]*record.Derived
		if k.catalog.Writable() == nil {
			large, err := k.IsLarge(ctx)
			if large {
				stored, err = k.machines.StoreDerived(ctx, ids, k.derived.get)
			}
			if err != nil {
				return err
			}
		}
		k.derived.done(len(ids), stored)
	}
	return nil
}
