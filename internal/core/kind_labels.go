package core

import (
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/internal/savepoint"
)

const maxLabels = 64 // per machine

// CheckLabels returns the labels sorted and without duplicates, or an error if they cannot be
// stored.
func CheckLabels(labels []string) ([]string, error) {
	labels = slices.Compact(slices.Sorted(slices.Values(labels)))
	if len(labels) > maxLabels {
		return nil, fmt.Errorf("%w: Labels returned %d labels, more than %d",
			savepoint.ErrTooLarge, len(labels), maxLabels)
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
func (d *Draft) setLabels() error {
	k := d.Machine.Kind
	if d.Seq == d.Machine.Seq && k.Catalog.TrustsOlder(&d.Head) {
		d.Head.Labels = d.Machine.Head.Labels
		return nil
	}
	if d.Machine.Live == nil || d.Head.Version != k.PackedVersion {
		return nil
	}
	var err error
	d.Head.Labels, err = d.DB.LabelsOfState(k, d.Machine.ID, &d.Machine.Live)
	if !d.state.touched || d.Head.Deleted {
		return nil
	}
	return err
}

// LabelsOfState calls Kind.Labels for *st. If Labels is caught modifying the state, *st is replaced
// by an unmodified copy.
func (db *DB) LabelsOfState(k *Kind, id string, st *any) (labels []string, err error) {
	lent := db.lendToDerive(k, id, st, &k.mutations.labels)
	lent.to(borrower{function: "Labels"}, func() { labels, err = k.Labels(*st) })
	return labels, err
}
