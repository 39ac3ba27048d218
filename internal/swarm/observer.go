package swarm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/project"
)

// observers are the goroutines that run alongside the operations while the database is open: the
// timers, watchers, a projection and a reader. world.mu guards the maps and projectedPos.
type observers struct {
	stop    context.CancelFunc
	running sync.WaitGroup

	watched      map[name]sp.State[game] // the latest state that each watcher has received
	projected    map[place]bool
	projectedPos uint64
	trails       map[place]int64 // core.Trail of every state that the model has had
	bursts       atomic.Int64    // odd during a burst, whose states are not known in advance
}

// watchedIDs are the games of each kind that have a watcher.
var watchedIDs = ids[:2]

func (w *world) startObservers() {
	o, db, stores, s := &w.observers, w.db, w.stores, w.setup
	running, stop := context.WithCancel(ctx)
	o.stop, o.watched = stop, map[name]sp.State[game]{}
	for k, store := range stores {
		if w.on("timers") {
			o.running.Go(func() {
				if err := store.RunTimers(running); running.Err() == nil {
					w.notice("RunTimers ends with "+class(err), "%v", err)
				}
			})
		}
		if w.on("watch") {
			for _, id := range watchedIDs {
				o.running.Go(func() { w.watch(running, store, name{k, id}) })
			}
		}
	}
	if w.projects() {
		o.running.Go(func() { w.project(running, db, &s) })
	}
	if w.on("readers") {
		o.running.Go(func() { w.read(running, db, stores) })
	}
}

func (w *world) stopObservers() {
	if w.observers.stop != nil {
		w.observers.stop()
	}
	w.observers.running.Wait()
}

// projects reports whether this process runs the projection. A child process does not, because
// what it has projected would die with it.
func (w *world) projects() bool { return w.on("project") && w.notes == nil }

// excused reports whether an observer may get an error. An observer does not know what the game
// looks like at the moment of its call, so it may ask for something that is not there.
func (w *world) excused(err error) bool {
	switch {
	case errors.Is(err, sp.ErrCorrupt):
		return false
	case errors.Is(err, sp.ErrNewer):
		return w.on("rollback")
	case errors.Is(err, sp.ErrUnsupported):
		return w.on("snapshot_only") || w.on("restrategy")
	case errors.Is(err, keystore.ErrNoKey): // Purge deletes the key before the game
		return w.on("erasable") && (w.on("purge") || w.on("corrupt"))
	}
	return err == nil || isAny(err, sp.ErrNotFound, sp.ErrNoPoint, sp.ErrCompacted, context.Canceled)
}

// rest waits for a moment and reports whether the observer should continue.
func rest(running context.Context, d time.Duration) bool {
	select {
	case <-running.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// watch follows a game. A watch ends when the game does not exist, so it is started again.
func (w *world) watch(running context.Context, s store, n name) {
	for ok := true; ok; ok = rest(running, 5*time.Millisecond) {
		for st, err := range s.watch(running, n.ID) {
			if !w.excused(err) {
				w.notice("view.Watch ends with "+class(err), "%v", err)
			}
			w.mu.Lock()
			w.observers.watched[n] = st
			w.mu.Unlock()
		}
	}
}

func (w *world) project(running context.Context, db *sp.DB, s *setup) {
	o := &w.observers
	handle := func(_ context.Context, records []sp.AnyRecord) error {
		for _, r := range records {
			w.mu.Lock()
			last := o.projectedPos
			o.projectedPos = r.Pos
			o.projected[place{s.nameOf(&r.Meta), r.Seq, r.Time.UnixMicro()}] = true
			w.mu.Unlock()
			if r.Pos <= last {
				w.notice("project delivers a record twice", "%+v after position %d", r.Meta, last)
			}
		}
		return nil
	}
	aside := func(r sp.AnyRecord, err error) error {
		if _, announced := errors.AsType[*sp.HistoryError](err); announced || w.excused(err) {
			w.mu.Lock()
			defer w.mu.Unlock()
			o.projected[place{s.nameOf(&r.Meta), r.Seq, r.Time.UnixMicro()}] = true
			return nil
		}
		return err
	}
	err := project.Run(running, db, "swarm", handle, &project.Options{Aside: aside, Logger: slog.New(slog.DiscardHandler)})
	if running.Err() == nil {
		w.notice("project.Run ends with "+class(err), "%v", err)
	}
}

// publish tells the reader about the states that a game is about to have.
func (w *world) publish(n name, m *machine) {
	if !w.on("readers") {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for seq := m.First + 1; seq <= m.seq(); seq++ {
		r := m.record(seq)
		w.observers.trails[place{n, seq, r.Active}] = r.State.Core.Trail
	}
}

// read makes random reads. None of them may find corruption or a state that the model never had.
func (w *world) read(running context.Context, db *sp.DB, stores []store) {
	rng := rand.New(rand.NewPCG(rand.Uint64(), 0))
	for rest(running, 300*time.Microsecond) {
		n := name{rng.IntN(len(stores)), randomID(rng)}
		s := stores[n.Kind]
		check := func(what string, err error) {
			if !w.excused(err) {
				w.notice(fmt.Sprintf("a concurrent %s fails with %s", what, class(err)), "%v", err)
			}
		}
		switch rng.IntN(6) {
		case 0, 1:
			check("At", w.readPoint(s, n, pick(rng, []sp.Point{
				sp.Latest(), sp.BeforeLast(), sp.AtSeq(rng.Uint64N(20)),
				sp.AtTime(time.UnixMicro(w.now.Load() - rng.Int64N(40))),
			})))
		case 2, 3:
			check("Verify", verify(s, n.ID))
		case 4:
			for _, err := range s.events(n.ID, sp.EventRange{Newest: rng.IntN(2) == 0}) {
				check("Events", err)
			}
		case 5:
			page, err := db.Query(ctx, sp.Query{Newest: true, Limit: 20})
			for _, err := range append(page.Damaged, err) {
				check("Query", err)
			}
		}
	}
}

// readPoint reads a state and compares it with what the model has published.
func (w *world) readPoint(s store, n name, p sp.Point) error {
	o := &w.observers
	bursts := o.bursts.Load()
	st, err := s.at(n.ID, p)
	if err != nil {
		return err
	}
	w.mu.Lock()
	trail, known := o.trails[place{n, st.Seq, st.Updated.UnixMicro()}]
	w.mu.Unlock()
	if !known || bursts%2 == 1 || bursts != o.bursts.Load() {
		return nil
	}
	if trail != st.Value.Core.Trail {
		w.notice("a concurrent At returns a state that never existed", "%v at %v: %+v", n, p, st)
	}
	w.use("readers")
	return nil
}

// checkObservers waits until the watchers and the projection have caught up with the model.
func (w *world) checkObservers() {
	for k := range w.stores {
		for _, id := range watchedIDs {
			if n := (name{k, id}); w.on("watch") && w.Model[n].missing() == nil {
				w.eventually("view.Watch falls behind", func() error { return w.watchLags(n) })
				w.use("watch")
			}
		}
	}
	for _, n := range w.Model.names() {
		if m := w.Model[n]; w.projects() && m.MaxBase < m.seq() {
			w.eventually("project misses a record", func() error { return w.projectionLags(n) })
			w.use("project")
		}
	}
}

func (w *world) watchLags(n name) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	m, st := w.Model[n], w.observers.watched[n]
	if st.Seq != m.seq() || !st.Value.equal(m.last().State) {
		return fmt.Errorf("%v: want %d %v, got %d %v",
			n, m.seq(), m.last().State.Core.Players, st.Seq, st.Value.Core.Players)
	}
	return nil
}

func (w *world) projectionLags(n name) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for m, seq := w.Model[n], w.Model[n].MaxBase+1; seq <= m.seq(); seq++ {
		if !w.observers.projected[m.place(n, seq)] {
			return fmt.Errorf("record %d of %v", seq, n)
		}
	}
	return nil
}
