// Package unsaved reports the games of package keep that are played without being saved. Store.Send
// cannot return an error, and the Ack of Store.Go is usually ignored, so nothing else would.
//
// A problem is logged once, and is part of the database's health from then on, until the game is
// saved, reloaded, deleted or garbage collected.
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
	if g.settle(); g.oldest == nil {
		g.oldest = w
	} else {
		g.latest = w
	}
	g.list.watch(g.entry)
}

// Failed records that the game's current state is not stored. The error should name the remedy. If
// urgent is set, there is no grace period.
func (g *Game) Failed(err error, urgent bool) {
	g.list.mu.Lock()
	defer g.list.mu.Unlock()
	g.settle()
	g.oldest, g.latest = nil, nil
	if g.record(err); urgent {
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
		g.record(nil)
	}
}

// Dropped records that the application has given the game up. A problem ends, but is still logged,
// because its moves are lost. g may be nil.
func (g *Game) Dropped() {
	if g != nil {
		g.list.mu.Lock()
		defer g.list.mu.Unlock()
		g.settle()
		g.list.report(g.entry)
		g.record(nil)
	}
}

// settle takes the results of the writes that have finished.
func (e *entry) settle() {
	for e.oldest != nil {
		done, err := e.oldest.Result()
		if !done {
			return
		}
		e.oldest, e.latest = e.latest, nil
		e.record(err)
	}
}

// record sets the result of the latest save that has one.
func (e *entry) record(err error) {
	if err == nil {
		e.logged = false
	} else if e.problem == nil {
		e.since = time.Now()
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
	if l.timer = nil; l.look(Grace) {
		l.timer = time.AfterFunc(interval, l.tick)
	}
}

// look logs the problems that have lasted for grace, and forgets the games that need no report. It
// reports whether another look is needed.
func (l *List) look(grace time.Duration) (again bool) {
	for e := range l.entries {
		if e.settle(); e.problem != nil && time.Since(e.since) >= grace {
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
	if l.look(0); l.timer != nil {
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
			if n++; first == nil || e.number < first.number {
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
