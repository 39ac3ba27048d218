package room

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint"
)

// ErrStopped means that a bug or a broken database has stopped a match. The log has the cause.
var ErrStopped = errors.New("room: the match has stopped")

var errClosed = fmt.Errorf("room: the server is stopping: %w", savepoint.ErrClosed)

// Rooms runs the matches of one kind. It is safe for concurrent use.
type Rooms[S, I any] struct {
	ctx     context.Context
	stop    context.CancelFunc
	tickCtx context.Context // is never canceled, so that a tick keeps the inputs that it has taken
	matches *savepoint.Store[S]
	game    Game[S, I]

	mu      sync.RWMutex
	rooms   map[string]*room[S, I] // by ID; includes those that have stopped
	running sync.WaitGroup         // their goroutines
}

// Run resumes the matches in play, and returns. The rooms run until ctx is done or the database is
// closed. With package handover, call Run in the function start, with that function's context.
//
// A match must not run twice. So the error matches savepoint.ErrBusy if the kind's rooms are
// already running, and savepoint.ErrUnsupported if other processes share the database.
func Run[S, I any](ctx context.Context, matches *savepoint.Store[S], game Game[S, I]) (*Rooms[S, I], error) {
	game.Phases = slices.Clone(game.Phases)
	rs := &Rooms[S, I]{matches: matches, game: game, rooms: map[string]*room[S, I]{}}
	rs.ctx, rs.stop = context.WithCancel(ctx)
	rs.tickCtx = context.WithoutCancel(ctx)
	release := matches.DB().BeforeClose(rs.stopAndWait)
	context.AfterFunc(rs.ctx, func() {
		rs.stopAndWait()
		release()
	})
	if err := rs.resume(); err != nil {
		rs.stop()
		return nil, fmt.Errorf("room: run kind %q: %w", matches.Kind(), err)
	}
	return rs, nil
}

// stopAndWait stops the rooms, and waits until they have played their last ticks.
func (rs *Rooms[S, I]) stopAndWait() {
	rs.mu.Lock() // No room is being opened.
	rs.stop()
	rs.mu.Unlock()
	rs.running.Wait()
}

func (rs *Rooms[S, I]) resume() error {
	if err := rs.game.check(); err != nil {
		return err
	}
	db := rs.matches.DB()
	if err := claim(rs.ctx, db, rs.matches.Kind()); err != nil {
		return err
	}
	for _, phase := range rs.game.Phases {
		for head, err := range rs.matches.List(rs.ctx, savepoint.ListOptions{Phase: phase}) {
			if head.ID == "" {
				return err
			}
			rs.open(head.ID) // If the match cannot be read, its room reports that.
		}
	}
	return nil
}

// Start creates a match with its first event, and runs it. It blocks until the event is durable. If
// the ID is taken, the error matches savepoint.ErrConflict. The options and the other errors are as
// for Store.Append.
//
// If first is nil, Start runs a match that exists, unless it is running or paid. Use that after a
// transaction has created the match, such as one that takes an entry fee.
func (rs *Rooms[S, I]) Start(ctx context.Context, id string, first savepoint.Event[S], opts ...savepoint.WriteOption) error {
	if rs.ctx.Err() != nil {
		return errClosed
	}
	condition := savepoint.IfSeq(0)
	if first == nil {
		condition = savepoint.MustExist()
	}
	// With Within, a kind that has not chosen whether to record fails here instead of at a tick.
	opts = append(slices.Clip(opts), condition, savepoint.Within(syncDelay))
	_, err := rs.matches.Update(ctx, id, func(m *savepoint.Machine[S]) error {
		if first == nil {
			return nil
		}
		if err := m.Append(first); err != nil || rs.game.inPlay(m.Head()) {
			return err
		}
		return &phaseError{"the first event", m.Head().Phase, "add that phase to Game.Phases"}
	}, opts...)
	if wrong, ok := errors.AsType[*phaseError](err); ok { // It is no refusal, to be shown to a player.
		return fmt.Errorf("room: start match %q: %w", id, wrong)
	}
	// A match that exists must run even if the caller could not wait. Its room finds out.
	if err == nil || errors.Is(err, savepoint.ErrInDoubt) || (first == nil && ctx.Err() != nil) {
		rs.open(id)
	}
	return err
}

// Send passes a player's input to the next tick of a match. It does not block, and does not check
// that the player belongs to the match. The caller must not change the input afterwards. If the
// server stops or hands over first, the input is stored in one last tick.
//
// A tick takes up to 16 inputs from each player, and 4,096 in all; for more, the error matches
// savepoint.ErrBusy. It matches savepoint.ErrNotFound if the match is not in play. Other errors are
// as for [Rooms.Frames].
func (rs *Rooms[S, I]) Send(id, player string, input I) error {
	r := rs.find(id)
	switch {
	case rs.ctx.Err() != nil:
		return errClosed
	case r == nil:
		return fmt.Errorf("room: match %q is not in play: %w", id, savepoint.ErrNotFound)
	case r.stopped.Load():
		return ErrStopped
	}
	return r.inbox.add(Input[I]{player, input})
}

// Frames yields the frames of a match for one connection, from the next tick on. It passes viewer
// to Game.Frame; use "" if everybody sees the same. A slow loop skips to the latest frame, and
// delays nobody. Connections share a frame, so they must not change it.
//
// The last frame shows the match once its payout is durable, and the loop then ends without an
// error. No earlier frame shows a match that is over, so a crash never takes back a result. For a
// match that is not in play, that is the only frame.
//
// An error ends the loop. It is the cause of ctx, an error of Game.Frame or Store.Load, or:
//   - savepoint.ErrClosed, as soon as the server stops or hands over. Close the connection, so
//     that the client reconnects.
//   - [ErrStopped].
func (rs *Rooms[S, I]) Frames(ctx context.Context, id, viewer string) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for {
			r := rs.find(id)
			stopped := r != nil && r.stopped.Load()
			if r != nil && !stopped && !r.follow(ctx, viewer, yield) {
				return
			}
			last, inPlay, err := rs.result(ctx, id, viewer)
			if stopped && !inPlay && (err == nil || errors.Is(err, savepoint.ErrNotFound)) {
				stopped = false // Another write has ended the match.
				rs.forget(r)
			}
			switch {
			case rs.ctx.Err() != nil:
				yield(nil, errClosed)
			case stopped && ctx.Err() == nil:
				yield(nil, ErrStopped)
			case err != nil:
				yield(nil, err)
			case !inPlay:
				yield(last, nil)
			default:
				rs.open(id)
				continue
			}
			return
		}
	}
}

// result returns the frame of a match that is not in play, once its state is durable.
func (rs *Rooms[S, I]) result(ctx context.Context, id, viewer string) (last []byte, inPlay bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(rs.ctx, cancel)()
	err = rs.matches.View(ctx, id, func(st *savepoint.State[S]) (err error) {
		if inPlay = rs.game.inPlay(st.Head); !inPlay {
			last, err = rs.game.lastFrame(&st.Value, viewer)
		}
		return err
	})
	return last, inPlay, err
}

// find returns the room of a match, or nil.
func (rs *Rooms[S, I]) find(id string) *room[S, I] {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	return rs.rooms[id]
}

// open gives a match a room, unless it has one that has not stopped, or the server is stopping.
func (rs *Rooms[S, I]) open(id string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.ctx.Err() != nil {
		return
	}
	if r := rs.rooms[id]; r != nil && !r.stopped.Load() {
		r.reopened = true
		return
	}
	r := &room[S, I]{rooms: rs, id: id, match: rs.matches.Ref(id)}
	rs.rooms[id] = r
	rs.running.Go(func() {
		release := context.AfterFunc(rs.ctx, r.audience.end) // A tick may be blocked.
		for r.run() && !rs.remove(r) {
		}
		release()
		r.audience.end()
	})
}

// remove removes the room of a match that is not in play, and reports whether it has. It keeps a
// room that was opened again, because the match may have come back since the room last looked.
func (rs *Rooms[S, I]) remove(r *room[S, I]) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r.reopened {
		r.reopened = false
		return false
	}
	delete(rs.rooms, r.id)
	return true
}

// forget removes a room that has stopped, unless another has replaced it.
func (rs *Rooms[S, I]) forget(r *room[S, I]) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.rooms[r.id] == r {
		delete(rs.rooms, r.id)
	}
}
