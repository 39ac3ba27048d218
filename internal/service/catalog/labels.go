package catalog

import "context"

// A LabelSearch lists the machines of a kind under one label after another. It may miss a machine
// that gets its label after the search has begun.
type LabelSearch struct {
	kind  *Kind
	index *index
}

// SearchLabels begins a search, which includes every write that returned before the call.
func (k *Kind) SearchLabels(ctx context.Context) (LabelSearch, error) {
	k.all.needed.Store(true)
	x, err := k.all.get(ctx, k)
	if x == nil && err == nil { // The changes are unknown. One scan serves all the lists.
		x = k.newIndex(allMachines{})
		err = x.scan(ctx)
	}
	return LabelSearch{k, x}, err
}

// List is like [Kind.List] for a label, and reads at most page heads at a time.
func (s LabelSearch) List(ctx context.Context, label string, page int, yield func(*Entry) bool) error {
	l := listing{kind: s.kind, o: Filter{Label: label}, index: s.index, size: min(page, listPage)}
	return l.run(ctx, yield)
}
