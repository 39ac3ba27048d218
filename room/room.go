package room

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint"
)

const (
	syncDelay  = 100 * time.Millisecond // how long a tick may wait for others to share its sync
	retryDelay = time.Second
)

var tickOptions = []savepoint.WriteOption{savepoint.Within(syncDelay), savepoint.MustExist()}

// A room runs one match.
type room[S, I any] struct {
	rooms    *Rooms[S, I]
	id       string
	match    savepoint.Ref[S]
	inbox    inbox[I]
	audience audience
	stopped  atomic.Bool // a failure has stopped the match
	reopened bool        // guarded by rooms.mu

	// The frames of the latest tick. Once the audience has ended, they are those of the result,
	// unless the match or the server has stopped, and connections may read them.
	frames []delivery

	// Only the room's goroutine uses these.
	failing bool // a failure has been logged, and no tick has been stored since
	dropped bool // a refused tick has been logged
}

func (r *room[S, I]) log(level slog.Level, message string, args ...any) {
	matches := r.rooms.matches
	matches.DB().Logger().With("kind", matches.Kind(), "id", r.id).Log(context.Background(), level, message, args...)
}

// run plays the match until it is no longer in play, and reports whether it got that far.
func (r *room[S, I]) run() bool {
	ctx := r.rooms.ctx
	for {
		inPlay, err := r.play(ctx)
		switch {
		case ctx.Err() != nil, errors.Is(err, savepoint.ErrClosed):
			r.rooms.stop()
			if err := r.lastTick(); err != nil {
				r.log(slog.LevelWarn, "room: the server is stopping, and the last inputs of a match could not be stored", "error", err)
			}
			return false
		case err == nil && !inPlay:
			return true
		case err == nil:
			continue
		case isPermanent(err):
			args := []any{"error", err}
			if p, ok := errors.AsType[*savepoint.PanicError](err); ok {
				args = append(args, "stack", string(p.Stack))
			}
			r.log(slog.LevelError, "room: a match has stopped; fix the cause, and the next start resumes it", args...)
			r.stopped.Store(true)
			return false
		case !r.failing:
			r.failing = true
			r.log(slog.LevelError, "room: a match has failed; it continues from its stored state, with one attempt a second", "error", err)
		}
		select {
		case <-time.After(retryDelay):
		case <-ctx.Done():
		}
	}
}

// play reports whether the stored match is in play. If so, it ticks until the match ends, and pays.
// Only the next call tells whether all of that was stored.
func (r *room[S, I]) play(ctx context.Context) (inPlay bool, err error) {
	defer guard("a function of room.Game", &err)
	g := &r.rooms.game
	var over bool
	err = r.match.View(ctx, func(st *savepoint.State[S]) error {
		if inPlay = g.inPlay(st.Head); inPlay {
			over = g.Over(&st.Value)
		} else {
			r.draw(&st.Value, g.lastFrame)
		}
		return nil
	})
	switch {
	case isAny(err, savepoint.ErrNotFound, savepoint.ErrBadID):
		r.frames = nil
		return false, nil
	case err != nil || !inPlay:
		return false, err
	case over:
		return true, r.pay(ctx)
	}
	return true, r.tickToEnd(ctx)
}

// tickToEnd ticks until the match is over or no longer in play.
func (r *room[S, I]) tickToEnd(ctx context.Context) error {
	ticker := time.NewTicker(time.Second / time.Duration(r.rooms.game.Rate))
	defer ticker.Stop()
	var previous, first *savepoint.Ack
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
		if ctx.Err() != nil { // Both are ready if the room is behind.
			return ctx.Err()
		}
		ack, ended := r.tick()
		// A failed write fails those queued behind it, so the last two show every failure.
		if err := errors.Join(failure(previous), failure(ack)); err != nil {
			if errors.Is(err, savepoint.ErrNotFound) && !isPermanent(err) { // It was deleted or purged.
				return nil
			}
			return err
		}
		if ended {
			return nil
		}
		if first == nil {
			first = ack
		} else if r.failing && isClosed(first.Done()) && first.Err() == nil {
			r.failing = false
			r.log(slog.LevelInfo, "room: a match is stored again")
		}
		previous = ack
		r.audience.show(r.frames)
		r.frames = slices.Delete(r.frames, 0, len(r.frames))
	}
}

// lastTick accepts no further inputs, and plays those that are waiting.
func (r *room[S, I]) lastTick() (err error) {
	defer guard("a function of room.Game", &err)
	if !r.inbox.close() {
		return nil
	}
	ack, _ := r.tick()
	return failure(ack)
}

// tick plays one tick, with as many of the waiting inputs as the rules accept.
func (r *room[S, I]) tick() (ack *savepoint.Ack, ended bool) {
	g := &r.rooms.game
	for inputs := range choices(r.inbox.take()) {
		var played bool
		var refused error
		ack = r.match.GoUpdate(r.rooms.tickCtx, func(m *savepoint.Machine[S]) error {
			match := m.State()
			if ended = !g.inPlay(m.Head()) || g.Over(match); ended {
				return nil
			}
			played = true
			if refused = m.Append(g.Tick(match, inputs)); refused != nil {
				return refused
			}
			if head := m.Head(); !g.inPlay(head) {
				return &phaseError{"a tick", head.Phase, "add that phase to Game.Phases, and let only the event of Game.Pay leave them"}
			}
			match = m.State()
			if ended = g.Over(match); !ended {
				r.draw(match, g.Frame)
			}
			return nil
		}, tickOptions...)
		refused = cmp.Or(refused, failure(ack)) // Some limits are checked after the callback.
		if !played || len(inputs) == 0 || !mayBlameInputs(refused) {
			break
		}
		if !r.dropped {
			r.dropped = true
			r.log(slog.LevelWarn, "room: the rules have refused a tick, so it is played with fewer inputs: let Apply ignore an input that is not allowed", "error", refused)
		}
	}
	return ack, ended
}

// draw builds a frame for each viewer.
func (r *room[S, I]) draw(match *S, build func(*S, string) ([]byte, error)) {
	r.frames = r.audience.appendDeliveries(r.frames[:0])
	for i := range r.frames {
		if d := &r.frames[i]; i > 0 && d.viewer == r.frames[i-1].viewer {
			d.frame = r.frames[i-1].frame
		} else {
			d.data, d.err = build(match, d.viewer)
		}
	}
}

// follow yields the frames of a viewer. It reports whether the room has ended without a last frame
// for the viewer, which the caller must then provide.
func (r *room[S, I]) follow(ctx context.Context, viewer string, yield func([]byte, error) bool) bool {
	latest := r.audience.join(viewer)
	defer r.audience.leave(latest)
	for more := true; more; {
		var f frame
		select {
		case f, more = <-latest:
		case <-ctx.Done():
			f.err = context.Cause(ctx)
		}
		switch {
		case more:
		case r.rooms.ctx.Err() != nil:
			f.err = errClosed
		case r.stopped.Load():
			f.err = ErrStopped
		default:
			i := slices.IndexFunc(r.frames, func(d delivery) bool { return d.viewer == viewer })
			if i < 0 {
				return true
			}
			f = r.frames[i].frame
		}
		if f.err != nil {
			yield(nil, f.err)
			break
		}
		if !yield(f.data, nil) {
			break
		}
	}
	return false
}

// failure returns the error of a write that has already failed. It never waits.
func failure(ack *savepoint.Ack) error {
	if ack == nil || !isClosed(ack.Done()) {
		return nil
	}
	return ack.Err()
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
