// Package witness remembers how much of a database's timeline an engine has seen, and detects that
// the database has lost some of it, as after a restore or a failover to an asynchronous standby.
//
// Positions alone cannot show that, because the database assigns them again. The engine must begin
// a new era (see engine.Era) before it does so.
package witness

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint/engine"
)

// ErrDiverged means that the database lacks writes that the engine has seen. It matches
// engine.ErrLost and engine.ErrStopped.
var ErrDiverged error = diverged{}

type diverged struct{}

func (diverged) Error() string {
	return "the server has lost the latest acknowledged writes (was an asynchronous standby promoted, or a backup restored?): open the shard again to continue with the remaining data"
}

func (diverged) Is(target error) bool { return target == engine.ErrLost || target == engine.ErrStopped }

// ErrLagging means that a replica has yet to receive writes that the engine has seen.
var ErrLagging = errors.New("the standby has not yet received writes that this process has already read")

// A Witness holds the timeline that an engine has seen. It is safe for concurrent use.
type Witness struct {
	ctx  context.Context
	stop context.CancelCauseFunc

	mu       sync.Mutex
	seen     engine.History
	rewrites int // odd during Rewrite
}

// New returns a Witness that has seen nothing.
func New() *Witness {
	w := new(Witness)
	w.ctx, w.stop = context.WithCancelCause(context.Background())
	return w
}

// A Point is the end of what had been seen when a request was sent. Responses can overtake each
// other, so a response has to include only that much.
type Point struct {
	Era, Pos uint64
	rewrites int
}

func end(h engine.History) Point {
	if len(h.Eras) == 0 {
		return Point{}
	}
	return Point{Era: h.Eras[len(h.Eras)-1].ID, Pos: h.Last}
}

// includes reports whether h has everything up to m.
func includes(h engine.History, m Point) bool {
	last := h.Last
	for _, era := range slices.Backward(h.Eras) {
		if era.ID == m.Era {
			return m.Pos <= last
		}
		last = era.After
	}
	return m.Era == 0
}

// Point returns the end of what has been seen. Call it before each request.
func (w *Witness) Point() Point {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := end(w.seen)
	m.rewrites = w.rewrites
	return m
}

// Seen returns the timeline that has been seen. The caller must not modify its eras.
func (w *Witness) Seen() engine.History {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.seen
}

// Advance records a response that gave the database's current era and last position. It returns
// false unless they simply continue from before; the caller must then pass the full timeline to
// Check.
func (w *Witness) Advance(before Point, era, pos uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.rewritten(before):
	case era != before.Era || pos < before.Pos:
		return false
	case era == end(w.seen).Era:
		w.seen.Last = max(w.seen.Last, pos)
	default:
		return includes(w.seen, Point{Era: era, Pos: pos})
	}
	return true
}

// Wrote records that the engine has committed a write, after which pos was the last position. It
// assumes that no era has begun that the engine has not seen.
func (w *Witness) Wrote(before Point, pos uint64) { w.Advance(before, before.Era, pos) }

// Check records a response that gave the database's timeline. If that contradicts what has been
// seen, Check stops w and returns ErrDiverged. If it comes from a replica and merely ends too
// early, the error is ErrLagging.
func (w *Witness) Check(before Point, h engine.History, replica bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.Err() != nil, w.rewritten(before):
	case includes(h, end(w.seen)):
		w.seen = engine.History{Eras: slices.Clone(h.Eras), Last: h.Last}
	case !includes(w.seen, end(h)):
		w.Stop()
	case includes(h, before): // A later response has overtaken this one.
	case replica:
		return ErrLagging
	default:
		w.Stop()
	}
	return w.Err()
}

// Rewrite calls fn, which replaces the database's timeline on purpose, and forgets what has been
// seen.
func (w *Witness) Rewrite(fn func() error) error {
	forget := func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.seen = engine.History{}
		w.rewrites++
	}
	forget()
	defer forget()
	return fn()
}

// rewritten reports whether a request overlapped with Rewrite, so that its response proves nothing.
func (w *Witness) rewritten(before Point) bool {
	return before.rewrites != w.rewrites || w.rewrites%2 == 1
}

// Stop records that the database has lost writes.
func (w *Witness) Stop() { w.stop(ErrDiverged) }

// Err returns ErrDiverged once w has stopped, and nil until then.
func (w *Witness) Err() error { return context.Cause(w.ctx) }

// AfterStop calls fn in its own goroutine once w has stopped, unless cancel is called first.
func (w *Witness) AfterStop(fn func()) (cancel func() bool) { return context.AfterFunc(w.ctx, fn) }

// MakeRoom removes an era from a list that has reached its limit. It prefers one that assigned no
// position, so that a process that opens the database again and again does not invalidate saved
// positions. It spares the later half, in which a Witness may still look for its own era.
func MakeRoom(eras []engine.Era, limit int) []engine.Era {
	if len(eras) < limit {
		return eras
	}
	for i := range len(eras) / 2 {
		if eras[i].After == eras[i+1].After {
			return slices.Delete(eras, i, i+1)
		}
	}
	return eras[1:]
}
