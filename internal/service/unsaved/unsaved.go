// Package unsaved reports the games of package keep that are played without being saved. Store.Send
// cannot return an error, and the Ack of Store.Go is usually ignored, so nothing else would.
//
// A problem is logged once, and is part of the database's health from then on, until the game is
// saved, reloaded, deleted or garbage collected. A problem that consists only of [Call]s also ends
// when the application reads the error of the latest one.
package unsaved

import (
	"fmt"
	"log/slog"
	"sync"
	"time"
	"weak"

	"github.com/liap-tui/savepoint/internal/text/plural"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// Grace is how long a problem may last before it is reported, so that the application can retry the
// save or reload the game.
var Grace = time.Duration(threshold.New("unsaved.graceMillis", 3000, 0)) * time.Millisecond

// interval is the pause between two looks at the games that have a pending write or are in their
// grace period.
const interval = 500 * time.Millisecond

// A Write is a save that may not have finished.
type Write interface {
	// Result does not wait. err is nil unless done is true.
	Result() (done bool, err error)
}

// A Call is a Write on which nothing depends but its caller, who can read the result.
type Call interface {
	Write
	// Told reports whether the caller has read an error.
	Told() bool
}

// A List holds the games of one kind whose latest save is not known to be stored. It may outlast
// a database that is opened again. It and its games are safe for concurrent use.
type List struct {
	mu      sync.Mutex
	log     *slog.Logger // nil until Open
	entries map[*entry]bool
	added   uint64
	timer   *time.Timer // nil unless a look is due
}

// A Game is one struct under one ID. The List does not keep it alive.
type Game struct {
	list *List
	*entry
}

type entry struct {
	game   weak.Pointer[Game]
	id     string
	number uint64
	listed bool

	// The oldest and the latest write whose results are unknown. The oldest shows a failure even if
	// the latest is always pending.
	oldest, latest Write

	problem error // nil if there is none
	call    Call  // the latest that has failed, if nothing but Calls have; otherwise nil
	since   time.Time
	logged  bool
}

// Open sets the logger, which must already name the kind. Call it before the other methods.
func (l *List) Open(log *slog.Logger) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.log = log
}

// Game returns a game without a problem.
func (l *List) Game(id string) *Game {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.added++
	g := &Game{l, &entry{id: id, number: l.added}}
	g.game = weak.Make(g)
	return g
}

// Saving records a write of the game's current state. Its result starts or ends a problem.
func (g *Game) Saving(w Write) {
	g.list.mu.Lock()
	defer g.list.mu.Unlock()
	g.collectResults()
	if g.oldest == nil {
		g.oldest = w
	} else {
		g.latest = w
	}
	g.list.watch(g.entry)
}

// Failed records that the game's current state is not stored. The error should name the remedy. w
// is the write that has failed, or nil. If urgent is set, there is no grace period, unless w is a
// Call that begins a problem: its caller has had no chance to read the error.
func (g *Game) Failed(w Write, err error, urgent bool) {
	g.list.mu.Lock()
	defer g.list.mu.Unlock()
	g.collectResults()
	g.oldest, g.latest = nil, nil
	begins := g.problem == nil
	g.record(w, err)
	if urgent && (!begins || g.call == nil) {
		g.list.report(g.entry)
	}
	g.list.watch(g.entry)
}

// Saved records that the game in memory equals the stored one. g may be nil.
func (g *Game) Saved() {
	if g != nil {
		g.list.mu.Lock()
		defer g.list.mu.Unlock()
		g.oldest, g.latest = nil, nil
		g.record(nil, nil)
	}
}

// Dropped records that the application has given the game up. A problem ends, but is still logged,
// because its moves are lost. g may be nil.
func (g *Game) Dropped() {
	if g != nil {
		g.list.mu.Lock()
		defer g.list.mu.Unlock()
		g.collectResults()
		g.list.report(g.entry)
		g.record(nil, nil)
	}
}

// collectResults takes the results of the writes that have finished, and ends a problem that the
// application has been told of.
func (e *entry) collectResults() {
	for {
		if e.call != nil && e.call.Told() {
			e.record(nil, nil)
		}
		w := e.oldest
		if w == nil {
			return
		}
		done, err := w.Result()
		if !done {
			return
		}
		e.oldest, e.latest = e.latest, nil
		e.record(w, err)
	}
}

// record sets the result of w, the latest save that has one. w may be nil.
func (e *entry) record(w Write, err error) {
	switch {
	case err == nil:
		e.logged, e.call = false, nil
	case e.problem == nil:
		e.since = time.Now()
		e.call, _ = w.(Call)
	case e.call != nil:
		e.call, _ = w.(Call)
	}
	e.problem = err
}

// report logs the problem of e, if there is one and it has not been logged.
func (l *List) report(e *entry) {
	if e.problem != nil && !e.logged {
		e.logged = true
		l.log.Error("a game is no longer saved, so a restart will lose its latest moves", "id", e.id, "error", e.problem)
	}
}

// watch makes sure that e is looked at.
func (l *List) watch(e *entry) {
	if !e.listed {
		if l.entries == nil {
			l.entries = map[*entry]bool{}
		}
		l.entries[e], e.listed = true, true
	}
	if l.timer == nil {
		l.timer = time.AfterFunc(interval, l.tick)
	}
}

func (l *List) tick() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timer = nil
	if l.look(Grace) {
		l.timer = time.AfterFunc(interval, l.tick)
	}
}

// look logs the problems that have lasted for grace, and forgets the games that need no report. It
// reports whether another look is needed.
func (l *List) look(grace time.Duration) (again bool) {
	for e := range l.entries {
		e.collectResults()
		if e.problem != nil && time.Since(e.since) >= grace {
			l.report(e)
		}
		switch {
		case e.oldest != nil, e.problem != nil && !e.logged:
			again = true
		case e.problem == nil, e.game.Value() == nil:
			delete(l.entries, e)
			e.listed = false
		}
	}
	return again
}

// Close logs the problems that are still in their grace period. Call it when the database closes.
func (l *List) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.look(0)
	if l.timer != nil {
		l.timer.Stop()
		l.timer = nil
	}
}

// Summary describes the reported games for the database's health, or returns "" if there are none.
func (l *List) Summary(kind string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.look(Grace)
	var first *entry
	n := 0
	for e := range l.entries {
		if e.logged && e.game.Value() != nil {
			n++
			if first == nil || e.number < first.number {
				first = e
			}
		}
	}
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("%s of kind %q %s being played without being saved, such as %.255q: %v",
		plural.Count(n, "game"), kind, plural.Pick(n, "is", "are"), first.id, first.problem)
}
