package savepoint

import (
	"fmt"
	"slices"
)

const maxLabels = 64 // per machine

// checkLabels returns the labels sorted and without duplicates, or an error if they cannot be
// stored.
func checkLabels(labels []string) ([]string, error) {
	labels = slices.Compact(slices.Sorted(slices.Values(labels)))
	if len(labels) > maxLabels {
		return nil, fmt.Errorf("%w: Labels returned %d labels, more than %d", ErrTooLarge, len(labels), maxLabels)
	}
	for _, l := range labels {
		if err := checkName(l); err != nil {
			return nil, fmt.Errorf("Kind.Labels returned the invalid label %.60q: %w", l, err)
		}
	}
	if labels == nil {
		labels = []string{} // known to be empty, as opposed to unknown
	}
	return labels, nil
}

// setLabels stores the labels of the state in the draft's head. It leaves them unknown, to be
// computed when a List needs them, if the kind has no Labels or if a different version wrote the
// state. It does the same if Labels fails on a state that this write did not change, because the
// write is not at fault.
func (d *draft) setLabels() error {
	k := d.m.kind
	d.h.Labels, d.h.Derived = nil, nil
	if k.labels == nil || d.m.live == nil || d.h.Version != k.packed {
		return nil
	}
	var err error
	d.h.Labels, err = d.db.labelsOfState(k, d.m.id, &d.m.live)
	if !d.state.touched || d.h.Deleted {
		return nil
	}
	return err
}

// labelsOfState calls Kind.Labels for a state, which it must not modify.
func (db *DB) labelsOfState(k *kind, id string, st *any) (labels []string, err error) {
	err = db.readOnly(k, id, st, "Labels", func(st any) (err error) {
		labels, err = k.labels(st)
		return err
	})
	return labels, err
}
