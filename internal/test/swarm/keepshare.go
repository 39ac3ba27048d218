package swarm

import (
	"slices"

	sp "github.com/liap-tui/savepoint"
)

// houseRules is a constant that all tables share.
var houseRules = []int64{3, 5}

// playShare lets two rooms in play share a slice. Neither may be saved while that is changed.
// The other saves have a false condition, so the model stays as it is.
func (s keepStore[M]) playShare(n name) {
	w, other := s.w, n
	other.ID = pick(w.rng, ids)
	inPlay := func(n name) bool {
		m := w.Model[n]
		return m.missing() == nil && m.last().Version == w.Version && !w.finished(m.last().State)
	}
	if w.flush(); other == n || w.rolledBackTo != 0 || !inPlay(n) || !inPlay(other) {
		return
	}
	w.log("%v and %v share a slice", n, other)
	shared := slices.Clone(houseRules)
	saveBoth := func(house []int64, want error) {
		for _, n := range []name{n, other} {
			w.expect("Save with a shared slice", want, s.withTable(n.ID, func(r *room[M]) error {
				r.table.house = house
				_, err := s.tables.Save(ctx, n.ID, r.table, sp.IfSeq(1<<40))
				if &house[0] == &houseRules[0] { // A failed save affects the next repair.
					w.must("Reload after sharing", s.reload(n.ID, r))
				}
				return err
			}))
		}
	}
	saveBoth(shared, sp.ErrConflict)
	shared[0]++
	saveBoth(shared, sp.ErrBadEvent)
	saveBoth(houseRules, sp.ErrConflict)
	w.checkLatest(n)
	w.checkLatest(other)
}
