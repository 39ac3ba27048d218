package swarm

import "github.com/liap-tui/savepoint/internal/bridge"

// checkDeadlines checks the deadline that the inspector shows for each game whose latest record is
// the event of a timer.
func (w *world) checkDeadlines() {
	for _, n := range w.Model.names() {
		m := w.Model[n]
		if m.missing() != nil || !m.last().Timer || w.snapshotOnly(n) || m.seq() <= max(m.Base, m.First+1) {
			continue
		}
		got, err := bridge.Of(w.db).Deadline(ctx, w.kindName(n.Kind), n.ID, m.seq(), m.last().Time)
		if w.failsReplay(m, m.seq()-1, err) {
			continue
		}
		if want := m.record(m.seq() - 1).due(); err != nil || got.Due != want {
			w.fail("a past deadline is wrong", "%v: %d, %v; want %d", n, got.Due, err, want)
		}
	}
}
