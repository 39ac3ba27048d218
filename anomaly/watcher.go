package anomaly

import (
	"container/list"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/report"
)

// maxListed is the number of anomalies kept. The oldest are dropped first.
const maxListed = 256

// A Watcher detects anomalies in the writes of one or more databases. It is safe for concurrent
// use.
type Watcher struct {
	opt Options

	mu       sync.Mutex
	machines map[key]*list.Element // the values are *machine
	recent   list.List             // the most recently written machine is at the front
	found    []Anomaly             // the latest anomalies; a ring buffer once it is full
	next     int                   // index of the oldest entry once the ring is full
	stats    Stats
	unlogged []Anomaly // detected by the current call
}

type key struct{ kind, id string }

// New returns a Watcher. To watch a database, add the watcher's Hooks to the database's
// Options.Hooks.
func New(o Options) (*Watcher, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	return &Watcher{opt: o.withDefaults(), machines: map[key]*list.Element{}}, nil
}

// Hooks returns the hooks through which the watcher observes writes.
func (w *Watcher) Hooks() savepoint.Hooks {
	return savepoint.Hooks{Committed: w.committed, Refused: w.refused}
}

// machine holds the watcher's counters for one machine.
type machine struct {
	key

	paths    [][2]string // the latest phase changes; a ring buffer once it is full
	next     int         // index of the oldest entry once the ring is full
	since    time.Time   // start of the interval
	refused  int
	illegal  int
	writes   int
	reported struct{ refused, illegal, writes bool } // in this interval
}

// machine returns the counters of a machine for the current interval.
func (w *Watcher) machine(kind, id string) *machine {
	k := key{kind, id}
	e := w.machines[k]
	if e == nil {
		e = w.recent.PushFront(&machine{key: k})
		w.machines[k] = e
		if oldest := w.recent.Back(); w.recent.Len() > w.opt.Machines {
			delete(w.machines, w.recent.Remove(oldest).(*machine).key)
		}
	}
	w.recent.MoveToFront(e)
	m := e.Value.(*machine)
	m.startInterval(w.opt.Interval)
	return m
}

// startInterval starts a new interval if the old one is over.
func (m *machine) startInterval(length time.Duration) {
	if now := time.Now(); now.Sub(m.since) >= length {
		*m = machine{key: m.key, paths: m.paths, next: m.next, since: now}
	}
}

func (w *Watcher) committed(write report.Write) {
	w.mu.Lock()
	defer w.log()
	if len(write.Events) == 0 {
		return
	}
	m := w.machine(write.Kind, write.ID)
	m.writes++
	if w.opt.Writes > 0 && m.writes > w.opt.Writes && !m.reported.writes {
		m.reported.writes = true
		w.report(m, Anomaly{What: Writes, Count: m.writes, Seq: write.Seq}, &w.stats.Writes)
	}
	if w.opt.Loop <= 0 {
		return
	}
	for _, ev := range write.Events {
		if ev.From == ev.To {
			continue
		}
		if n := m.visited([2]string{ev.From, ev.To}, w.opt.Window); n > w.opt.Loop {
			m.paths, m.next = m.paths[:0], 0 // a continuing loop is reported again after the same number of rounds
			w.report(m, Anomaly{What: Loop, Path: ev.From + " -> " + ev.To, Count: n, Seq: write.Seq}, &w.stats.Loops)
		}
	}
}

func (w *Watcher) refused(write report.Write) {
	w.mu.Lock()
	defer w.log()
	m := w.machine(write.Kind, write.ID)
	m.refused++
	if w.opt.Refused > 0 && m.refused > w.opt.Refused && !m.reported.refused {
		m.reported.refused = true
		w.report(m, Anomaly{What: Refused, Count: m.refused, Seq: write.Seq}, &w.stats.Refused)
	}
	if !errors.Is(write.Err, savepoint.ErrIllegal) {
		return
	}
	m.illegal++
	if w.opt.Illegal > 0 && m.illegal > w.opt.Illegal && !m.reported.illegal {
		m.reported.illegal = true
		w.report(m, Anomaly{What: Illegal, Count: m.illegal, Seq: write.Seq}, &w.stats.Illegal)
	}
}

// visited records the phase change path, and returns how often it occurs among the machine's latest
// phase changes. window is the number of changes to consider.
func (m *machine) visited(path [2]string, window int) (n int) {
	if len(m.paths) < window {
		m.paths = append(m.paths, path)
	} else {
		m.paths[m.next] = path
		m.next = (m.next + 1) % window
	}
	for _, p := range m.paths {
		if p == path {
			n++
		}
	}
	return n
}

// report timestamps an anomaly, counts it and adds it to the list.
func (w *Watcher) report(m *machine, a Anomaly, counter *int64) {
	a.Kind, a.ID, a.Time = m.kind, m.id, time.Now()
	*counter++
	if len(w.found) < maxListed {
		w.found = append(w.found, a)
	} else {
		w.found[w.next] = a
		w.next = (w.next + 1) % maxListed
	}
	w.unlogged = append(w.unlogged, a)
}

// log unlocks the watcher and then logs the new anomalies. It unlocks first because the logger may
// call the watcher.
func (w *Watcher) log() {
	found := w.unlogged
	w.unlogged = nil
	w.mu.Unlock()
	for _, a := range found {
		w.opt.Logger.Warn("anomaly", "kind", a.Kind, "id", a.ID, "what", a.What, "path", a.Path, "count", a.Count, "seq", a.Seq)
	}
}

// List returns up to 256 of the latest anomalies, oldest first.
func (w *Watcher) List() []Anomaly {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Concat(w.found[w.next:], w.found[:w.next])
}

// Stats returns the current counts.
func (w *Watcher) Stats() Stats {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.stats
}
