package catalog

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
)

var errHalfCursor = errors.New("ListOptions has Newest and After, but no Until: for the next page, set Until and After to the Updated and the ID of the last head")

// newestFirst is the order of a list with Filter.Newest.
func newestFirst(a, b *Entry) int {
	return cmp.Or(cmp.Compare(b.Head.Active(), a.Head.Active()), strings.Compare(a.ID, b.ID))
}

// A ranking is a listing with Filter.Newest. Its methods return engine.Stop once yield has returned
// false.
type ranking struct {
	*listing
	yield func(*Entry) bool

	best  []*Entry // matches that have not been yielded
	worst *Entry   // the last of best when sort found Limit matches; nil until then
}

// rank yields the machines of a listing that has begun, latest first.
func (l *listing) rank(ctx context.Context, yield func(*Entry) bool) (err error) {
	r := &ranking{listing: l, yield: yield}
	if l.index != nil {
		err = r.fromIndex(ctx)
	} else {
		err = r.fromScan(ctx)
	}
	if err == nil {
		err = r.flush(math.MinInt64)
	}
	if err == engine.Stop {
		return nil
	}
	return err
}

// fromScan considers all stored heads.
func (r *ranking) fromScan(ctx context.Context) (err error) {
	for more := true; more && err == nil; {
		err = r.consider(ctx, func() (err error) {
			more, err = r.scan(ctx)
			return err
		})
	}
	return err
}

// fromIndex asks the index for ever more machines, until no other one can belong to the result.
// Each search starts with the latest machine again, so a concurrent move cannot hide its machine.
func (r *ranking) fromIndex(ctx context.Context) error {
	seen := map[string]bool{}
	n := r.size + 1 // The index also finds the last machine of the previous page.
	for ; ; n = 4 * min(n, math.MaxInt/4) {
		ids, floor := r.index.search.Newest(&r.query, n)
		for page := range slices.Chunk(slices.DeleteFunc(ids, func(id string) bool { return seen[id] }), listPage) {
			for _, id := range page {
				seen[id] = true
			}
			if err := r.consider(ctx, func() error { return r.addFound(ctx, page) }); err != nil {
				return err
			}
		}
		if floor == math.MinInt64 {
			return nil
		}
		if r.o.Limit <= 0 { // The caller may need only the first few.
			if err := r.flush(floor); err != nil {
				return err
			}
		} else if r.sort(); r.worst != nil && r.worst.Head.Active() >= floor {
			return nil
		}
	}
}

// consider calls fill to read a page, and adds its matches to r.best. An unreadable machine has no
// place in the order, so it is yielded immediately.
func (r *ranking) consider(ctx context.Context, fill func() error) error {
	if r.kind.catalog.Closed() {
		return engine.ErrClosed
	}
	r.page = r.page[:0]
	if err := fill(); err != nil {
		return err
	}
	if r.worst != nil {
		r.page = slices.DeleteFunc(r.page, func(m listed) bool { return m.Err == nil && newestFirst(&m.Entry, r.worst) > 0 })
	}
	if slices.ContainsFunc(r.page, func(m listed) bool { return m.pending() }) {
		if err := r.ask(ctx, r.page); err != nil {
			return err
		}
	}
	for i := range r.page {
		switch m := &r.page[i]; {
		case r.omits(ctx, m):
		case m.Err == nil:
			r.best = append(r.best, new(m.Entry))
		case !r.yield(&m.Entry):
			return engine.Stop
		}
	}
	if r.o.Limit > 0 && len(r.best)/2 >= r.o.Limit {
		r.sort()
	}
	return nil
}

// sort orders r.best, and cuts it to the limit.
func (r *ranking) sort() {
	slices.SortFunc(r.best, newestFirst)
	if n := r.o.Limit; n > 0 && len(r.best) >= n {
		r.best, r.worst = r.best[:n], r.best[n-1]
	}
}

// flush yields the matches that were updated at floor or later.
func (r *ranking) flush(floor int64) error {
	for r.sort(); len(r.best) > 0 && r.best[0].Head.Active() >= floor; r.best = r.best[1:] {
		if !r.yield(r.best[0]) {
			return engine.Stop
		}
	}
	return nil
}
