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

// setLabels stores the labels of the state in the draft's head. In the following cases it stores
// none, and List computes them when it needs them:
//   - The kind has no Labels function.
//   - A different version of the kind wrote the state. With Kind.FinalAsStored, a finished
//     machine keeps that version's labels.
//   - Labels fails on a state that this write did not change. The write is not at fault, so it is
//     not rejected.
func (d *draft) setLabels() error {
	k := d.m.kind
	if d.seq == d.m.seq && k.catalog.TrustsOlder(&d.h) {
		d.h.Labels = d.m.h.Labels
		return nil
	}
	if d.m.live == nil || d.h.Version != k.packed {
		return nil
	}
	var err error
	d.h.Labels, err = d.db.labelsOfState(k, d.m.id, &d.m.live)
	if !d.state.touched || d.h.Deleted {
		return nil
	}
	return err
}

// labelsOfState calls Kind.Labels for *st. If Labels is caught modifying the state, *st is replaced
// by an unmodified copy.
func (db *DB) labelsOfState(k *kind, id string, st *any) (labels []string, err error) {
	db.lendToDerive(k, id, st, &k.mutations.labels).to(borrower{function: "Labels"}, func() { labels, err = k.labels(*st) })
	return labels, err
}
