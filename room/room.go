package room

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/liap-tui/savepoint"
)

const (
	syncDelay  = 100 * time.Millisecond // how long a tick may wait for others to share its sync
	retryDelay = time.Second
)

// A room runs one match.
type room[S, I any] struct {
	rooms    *Rooms[S, I]
	id       string
	inbox    inbox[I]
	audience audience
	finished chan struct{} // closed when the match is no longer in play
	broken   chan struct{} // closed when a failure has stopped the match
	reopened bool          // guarded by rooms.mu

	// Only the room's goroutine uses these.
	failing bool // a failure has been logged, and no tick has been stored since
	dropped bool // a refused tick has been logged
}

func newRoom[S, I any](rs *Rooms[S, I], id string) *room[S, I] {
	return &room[S, I]{rooms: rs, id: id, finished: make(chan struct{}), broken: make(chan struct{})}
}

func (r *room[S, I]) stopped() bool { return isClosed(r.broken) }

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
			close(r.broken)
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
	var over bool
	err = r.rooms.matches.View(ctx, r.id, func(st *savepoint.State[S]) error {
		inPlay = r.rooms.game.inPlay(st.Head)
		over = inPlay && r.rooms.game.Over(&st.Value)
		return nil
	})
	switch {
	case errors.Is(err, savepoint.ErrNotFound):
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
			return ctx.Err()
		}
		ack, frames, ended := r.tick(ctx)
		// A failed write fails those queued behind it, so the last two show every failure.
		if err := errors.Join(failure(previous), failure(ack)); err != nil {
			if errors.Is(err, savepoint.ErrNotFound) && !isPermanent(err) { // It was deleted or purged.
				return nil
			}
			return err
		}
		if ended {
			_, err := ack.Wait(ctx)
			return err
		}
		if first == nil {
			first = ack
		} else if r.failing && isClosed(first.Done()) && first.Err() == nil {
			r.failing = false
			r.log(slog.LevelInfo, "room: a match is stored again")
		}
		previous = ack
		r.audience.show(frames)
	}
}

// tick plays one tick, with as many of the waiting inputs as the rules accept.
func (r *room[S, I]) tick(ctx context.Context) (ack *savepoint.Ack, frames []frame, ended bool) {
	g := &r.rooms.game
	for inputs := range choices(r.inbox.take()) {
		var refused error
		ack = r.rooms.matches.GoUpdate(ctx, r.id, func(m *savepoint.Machine[S]) error {
			if ended = !g.inPlay(m.Head()) || g.Over(m.State()); ended {
				return nil
			}
			if refused = m.Append(g.Tick(m.State(), inputs)); refused != nil {
				return refused
			}
			if !g.inPlay(m.Head()) {
				return &phaseError{"a tick", m.Head().Phase, "add that phase to Game.Phases, and let only the event of Game.Pay leave them"}
			}
			if ended = g.Over(m.State()); !ended {
				frames = r.audience.frames()
				for i := range frames {
					frames[i].data, frames[i].err = g.Frame(m.State(), frames[i].viewer)
				}
			}
			return nil
		}, savepoint.Within(syncDelay), savepoint.MustExist())
		if len(inputs) == 0 || !isRefusal(refused) {
			break
		}
		if !r.dropped {
			r.dropped = true
			r.log(slog.LevelWarn, "room: the rules have refused a tick, so it is played with fewer inputs: let Apply ignore an input that is not allowed", "error", refused)
		}
	}
	return ack, frames, ended
}

// follow yields the frames of a viewer, and reports whether the match has finished before the loop.
func (r *room[S, I]) follow(ctx context.Context, viewer string, yield func([]byte, error) bool) bool {
	latest := r.audience.join(viewer)
	defer r.audience.leave(viewer, latest)
	for {
		var f frame
		select {
		case f = <-latest:
		case <-r.finished:
			return true
		case <-r.broken:
			f.err = ErrStopped
		case <-ctx.Done():
			f.err = context.Cause(ctx)
		}
		if f.err != nil {
			yield(nil, f.err)
			return false
		}
		if !yield(f.data, nil) {
			return false
		}
	}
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
