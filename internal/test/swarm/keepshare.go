package swarm

import (
	"slices"

	sp "github.com/liap-tui/savepoint"
)

// houseRules is a constant that all tables share.
var houseRules = []int64{3, 5}

// playShare lets two rooms in play share a slice. Neither may be saved while that is changed.
// After a rollback, even the save of an unchanged game may add a record, so such runs omit it.
func (s keepStore[M]) playShare(n name) {
	w, other := s.w, n
	other.ID = pick(w.rng, ids)
	inPlay := func(n name) bool {
		m := w.Model[n]
		return m.missing() == nil && m.last().Version == w.Version && !w.finished(m.last().State)
	}
	if w.flush(); other == n || w.on("rollback") || !inPlay(n) || !inPlay(other) {
		return
	}
	w.log("%v and %v share a slice", n, other)
	shared := slices.Clone(houseRules)
	saveBoth := func(house []int64, want error) {
		for _, n := range []name{n, other} {
			w.expect("Save with a shared slice", want, s.withTable(n.ID, func(r *room[M]) error {
				r.table.house = house
				_, err := s.tables.Save(ctx, n.ID, r.table)
				return err
			}))
		}
	}
	saveBoth(shared, nil)
	shared[0]++
	saveBoth(shared, sp.ErrBadEvent)
	saveBoth(houseRules, nil)
	w.checkLatest(n)
	w.checkLatest(other)
}
