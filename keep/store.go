package keep

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/graph"
	"github.com/liap-tui/savepoint/internal/patch"
	"github.com/liap-tui/savepoint/view"
)

// A Store saves and loads the games of one Kind. It is safe for concurrent use.
type Store[T any] struct {
	typ          *gameType[T]
	machines     *savepoint.Store[Document]
	watcher      *view.View[Document, Document]
	maxPatch     int
	snapshotOnly bool
	opening      opening

	buffers sync.Pool // of *[]byte
	tracked *sync.Map // *tracked by weak.Pointer[T]
}

// Register makes a kind known to the database and returns its Store.
//
// If there are problems with T, Register returns a *savepoint.KindError. The error lists every
// field of T that cannot be stored. It also lists any data in the stored games that T can no longer
// hold, for example because a field was removed or its type was changed. The other errors are the
// same as for [savepoint.Register].
//
// Some values can be stored, but probably not intact, such as a library's tree whose comparison is
// an unexported function. They too are an error, unless the kind has an Attach function or games
// are already stored. Then Register logs a warning, and [savepoint.DB.Health] is degraded.
func Register[T any](db *savepoint.DB, k Kind[T]) (*Store[T], error) {
	g, err := k.compile()
	if err != nil {
		return nil, err
	}
	options := bridge.Of(db).Options().(*savepoint.Options)
	g.codec.SetMaxBytes(options.MaxState)
	if options.Engine == nil && !options.ReadOnly && db.Path() != savepoint.Memory {
		g.owners = ownersAt(db, k.Name, reflect.TypeFor[T]())
	}
	machines, err := savepoint.Register(db, g.machines(k.Attach != nil))
	if err != nil {
		return nil, err
	}
	return &Store[T]{
		typ: g, machines: machines, maxPatch: options.MaxEvent, snapshotOnly: options.Strategy == savepoint.SnapshotOnly,
		watcher: view.New(machines, func(d *Document, _ string) Document { return *d }),
		buffers: sync.Pool{New: func() any { return new([]byte) }},
		tracked: new(sync.Map), opening: g.owners.open(db),
	}, nil
}

// Machines returns the underlying store, for the operations that do not need the game's type, such
// as List, Delete, Purge, Fork, Events, Migrate and Verify.
func (s *Store[T]) Machines() *savepoint.Store[Document] { return s.machines }

// Skipped returns the fields that are not stored, each with the reason, as in "Player.conn
// (connection)".
func (s *Store[T]) Skipped() []string { return s.typ.codec.Skipped() }

// Save stores the changes to a game since its last save, and creates the game if it does not exist.
// The changes are durable when Save returns. If nothing has changed, nothing is stored. Save only
// reads the game; hold its lock during the call. A read lock is enough.
//
// The options are the same as for [savepoint.Store.Append]. With [savepoint.IfSeq], the save fails
// if the game has been written since the given seq. If an earlier save used the same
// [savepoint.Key], nothing is stored and Head.Repeated is set. In that case call [Store.Reload],
// because the game in memory still contains the repeated move.
//
// If a value cannot be stored, the error names the field. The error matches savepoint.ErrTooLarge
// if the value exceeds a limit, and savepoint.ErrBadEvent otherwise. The other errors are the same
// as for Append. After an error the game in memory is ahead of the stored one. Either call Reload,
// or carry on: the next save that succeeds includes the changes.
//
// Saving a game that was not loaded or saved under id replaces the stored game, and makes this one
// the ID's owner; see [Store.Send]. Save also stores a former owner again, with two exceptions.
// After [Store.Delete] the error matches savepoint.ErrDeleted. For a replaced game that has messages
// waiting or is in a final phase, it matches savepoint.ErrConflict. The waiting messages are then
// sent without a save. Stop using such a game: Reload would turn it into its successor.
func (s *Store[T]) Save(ctx context.Context, id string, game *T, opts ...savepoint.WriteOption) (savepoint.Head, error) {
	if game == nil {
		return savepoint.Head{}, s.errorf("save", id, errNilGame)
	}
	t := s.track(game)
	sentTo, sends := t.outbox.latest()
	v, err := s.read(id, game, t)
	if err != nil {
		return savepoint.Head{}, err
	}
	defer s.buffers.Put(v.buf)
	head, err := s.machines.Update(ctx, id, v.write, opts...)
	v.finish(nil, err)
	unfinished, _ := bridge.Of(s.machines.DB()).UnfinishedAck(err).(*savepoint.Ack) // if ctx is done
	s.typ.owners.wrote(v.life, unfinished, err == nil && !head.Repeated)
	switch {
	case err != nil || head.Repeated:
	case v.refused == alive:
		s.deliver(id, &t.outbox, sends)
	case v.refused == outdated:
		t.outbox.discard()
		return savepoint.Head{}, v.refusal()
	default:
		if v.refused >= replaced && sentTo == id {
			s.deliver(id, &t.outbox, sends)
		}
		return savepoint.Head{}, v.refusal()
	}
	return head, err
}

// Delete deletes a game, as [savepoint.Store.Delete] does, and keeps it from being stored again:
// Send then only runs its callback, and Save fails with savepoint.ErrDeleted. The same holds for
// the copies that were loaded before. You need not hold the game's lock.
//
// game is the value that was loaded, saved or passed to Send under id. If another game has taken
// the ID since, or this one never had it, Delete removes nothing and returns nil. That includes a
// copy that has taken over after the file was opened again; see [Store.Send]. To delete whichever
// game has an ID, call Delete on [Store.Machines].
func (s *Store[T]) Delete(ctx context.Context, id string, game *T, opts ...savepoint.WriteOption) error {
	if game == nil {
		return s.errorf("delete", id, errNilGame)
	}
	owners, tenure := s.typ.owners, s.track(game).tenure
	for {
		status := alive
		if _, err := s.machines.Update(ctx, id, func(m *savepoint.Machine[Document]) error {
			if status = owners.doom(tenure, id, m.Head()); status != alive {
				return nil
			}
			return owners.delete(m)
		}, opts...); err != nil {
			return err
		}
		if status == outdated { // Its life goes on in the copy.
			return nil
		}
		if status != contested { // Otherwise Update has waited for the other game's save.
			owners.discard(tenure, id)
			return nil
		}
		runtime.Gosched()
	}
}

// Go is like Save, but returns before the changes are on disk. It has finished reading the game by
// then, so you can release the lock and wait for the Ack afterwards. The Acks of one game resolve
// in order. If one fails, those that are queued behind it fail too.
func (s *Store[T]) Go(ctx context.Context, id string, game *T, opts ...savepoint.WriteOption) *savepoint.Ack {
	if game == nil {
		return s.failedAck(s.errorf("save", id, errNilGame))
	}
	return s.start(ctx, id, game, false, opts...)
}

// start implements Go, and the saves that Send makes in the background.
func (s *Store[T]) start(ctx context.Context, id string, game *T, background bool, opts ...savepoint.WriteOption) *savepoint.Ack {
	v, err := s.read(id, game, s.track(game))
	if err != nil {
		return s.failedAck(err)
	}
	defer s.buffers.Put(v.buf)
	v.background = background
	ack := s.machines.GoUpdate(ctx, id, v.write, opts...)
	v.finish(ack, nil)
	s.typ.owners.wrote(v.life, ack, false)
	if err := v.refusal(); err != nil {
		return s.failedAck(err)
	}
	return ack
}

// A saving is a save in progress.
type saving[T any] struct {
	store      *Store[T]
	id         string
	game       *T
	tracked    *tracked
	background bool    // Send has started it
	number     uint64  // see tracked.reads
	buf        *[]byte // the document, from Store.buffers

	// These are set by write.
	claim
	illegal bool
}

// read begins a save by encoding the game. The write method of the result stores that encoding.
func (s *Store[T]) read(id string, game *T, t *tracked) (saving[T], error) {
	v := saving[T]{store: s, id: id, game: game, tracked: t, number: t.reads.Add(1), buf: s.buffers.Get().(*[]byte)}
	if err := s.encode(v.buf, game, t); err != nil {
		s.buffers.Put(v.buf)
		v.finish(nil, err)
		return v, s.errorf("save", id, err)
	}
	return v, nil
}

func (v *saving[T]) write(m *savepoint.Machine[Document]) error {
	s, t := v.store, v.tracked
	// Under a read lock, a later save may have come first, with newer values of atomic fields.
	if t.reads.Load() != v.number {
		if err := s.encode(v.buf, v.game, t); err != nil {
			return err
		}
	}
	idle := t.outbox.idle()
	v.claim = s.typ.owners.writing(t.tenure, v.id, m.Head(), func(why ending) bool {
		return !v.background && (why == removed || why == outdated && idle || why <= replaced && idle && !v.finished())
	})
	switch {
	case v.life == nil:
		return nil // The empty write waits for the writes that have ended the game's life.
	case v.first && v.sent && !s.typ.canReach(m, *v.buf):
		// Legal applies within one game, and Send has no way to report that this is another.
		if err := s.typ.owners.delete(m); err != nil {
			return err
		}
	case idle:
		if err := s.typ.checkMove(m, *v.buf, t.attempt.Load(), v.first); err != nil {
			v.illegal = true
			return err
		}
	}
	if !v.first && t.converted(m.Head()) && !m.State().empty() && s.typ.sameGame(m.State().current(), *v.buf) {
		t.skipped.Store(&skippedSave{m.Head().Seq, bytes.Clone(*v.buf)})
		return nil
	}
	return s.write(m, *v.buf)
}

// finished reports whether the game that is being saved is in a final phase.
func (v *saving[T]) finished() bool {
	return slices.Contains(v.store.typ.Final, (&Document{*v.buf}).storedMeta().Phase)
}

// errContested makes Send wait for the result of another game's first save.
var errContested = classified{errors.New("another game is being saved under this ID"), savepoint.ErrConflict}

// refusal returns the error of a save whose game does not own the ID, and otherwise nil. For Send
// that is no error, once it is certain, unless the game is outdated.
func (v *saving[T]) refusal() error {
	var err error
	switch {
	case v.refused == alive:
		return nil
	case v.refused == contested:
		err = errContested
	case v.refused == outdated:
		if err = errOutdated; v.background && !v.tracked.warned.Swap(true) {
			v.store.logError("a game is no longer saved, so its messages are discarded", v.id, err)
		}
	case v.background:
		if v.refused == replaced && !v.finished() && !v.tracked.warned.Swap(true) {
			v.store.logError("a game is no longer saved, because another game has been saved or sent under its ID: give each game its own ID, and always pass the same pointer for a game", v.id, nil)
		}
		return nil
	case v.refused == replaced:
		err = classified{errors.New("another game has taken the ID, so this one is no longer saved: stop using it"), savepoint.ErrConflict}
	default:
		err = fmt.Errorf("%w: the game is no longer saved", savepoint.ErrDeleted)
	}
	return v.store.errorf("save", v.id, err)
}

// finish records the save's result for the next check of Kind.Legal.
func (v *saving[T]) finish(ack *savepoint.Ack, err error) {
	if g := v.store.typ; g.Legal != nil && !v.illegal {
		v.tracked.attempt.Store(&attempt{v.id, g.Phase(v.game), ack, err})
	}
}

func (s *Store[T]) failedAck(err error) *savepoint.Ack {
	return bridge.Of(s.machines.DB()).FailedAck(err).(*savepoint.Ack)
}

func (s *Store[T]) errorf(operation, id string, err error) error {
	return bridge.Of(s.machines.DB()).Errorf("%s %s %.60q: %w", operation, s.typ.Name, id, err)
}

var errNilGame = classified{errors.New("the game is nil"), savepoint.ErrBadEvent}

// encode sets *buf to the document of a game.
func (s *Store[T]) encode(buf *[]byte, game *T, t *tracked) error {
	b, err := s.typ.encode((*buf)[:0], game, &t.ids)
	switch {
	case errors.Is(err, graph.ErrTooLarge):
		return classified{err, savepoint.ErrTooLarge}
	case err != nil:
		return classified{err, savepoint.ErrBadEvent}
	}
	*buf = b
	return nil
}

// classified wraps an error so that errors.Is also matches class, a sentinel error such as
// savepoint.ErrShape. The message does not include the text of class.
type classified struct {
	error
	class error
}

func (c classified) Unwrap() []error { return []error{c.error, c.class} }

// write stores doc as the new state of m. It normally appends a patch against the current state,
// and stores nothing if the game is unchanged. It saves the full document if the game is new, or if
// the patch is too large or does not reproduce doc.
func (s *Store[T]) write(m *savepoint.Machine[Document], doc []byte) error {
	if old := m.State(); !old.empty() {
		p, outline := patch.DiffOutlined(old.current(), doc)
		if p == nil || onlyMeta(p) && old.storedMeta().Version != s.typ.version {
			return nil
		}
		if len(p) <= s.maxPatch {
			// Append applies the patch as a load would, so comparing the result with doc verifies
			// both computing and applying the patch.
			if err := m.Append(Patch{b: p, outline: outline}); err != nil || bytes.Equal(m.State().b, doc) {
				return err
			}
		}
	}
	return m.Save(Document{doc})
}

// onlyMeta reports whether the patch p changes only the document's meta entry, and no field of the
// game. If another version of the kind wrote the stored document, such a patch is not stored: the
// game is unchanged, and an undo would count the patch as a save.
func onlyMeta(p []byte) bool {
	n, _, _ := codec.ReadMap(p, 0)
	_, found := codec.Lookup(p, 0, graph.MetaKey)
	return n == 1 && found
}

// RunTimers calls the function expire for each game whose Kind.Deadline has passed, until ctx is
// done. Run it in a goroutine of its own, after you have loaded the games.
//
// The expire function should lock the game and check the deadline again, because a player may just
// have moved. If time has still run out, it should make the timeout move, and save the game with a
// later deadline or none. If the function returns an error or leaves the deadline unchanged,
// RunTimers logs the problem. It calls the function again after a minute, and then at growing
// intervals. Calls may run concurrently, even for the same game.
//
// If an undo brings back a deadline that has passed, RunTimers delays the call of expire. A call
// that was already due may still come, and then sees that deadline. To rule this out, move the
// deadline in Kind.Resume. A later deadline is delayed too if it could be the old one plus the
// downtime between the undo and the latest save, because the two cannot be told apart.
//
// The deadline is saved with the game, so it fires again after a restart unless a save has changed
// it. A deadline that passed while the server was down fires immediately. To give the player that
// time back, and the time during which the disk was full, the expire function can postpone the
// deadline by [savepoint.DB.Downtime], as the Downtime example does.
//
// The errors are the same as for [savepoint.Store.RunTimers].
func (s *Store[T]) RunTimers(ctx context.Context, expire func(ctx context.Context, id string) error) error {
	if s.typ.Deadline == nil || expire == nil {
		return bridge.Of(s.machines.DB()).Errorf("run timers of %s: %w: set Kind.Deadline, and pass a non-nil function to RunTimers", s.typ.Name, savepoint.ErrUnsupported)
	}
	return bridge.Of(s.machines.DB()).RunTimers(ctx, s.typ.Name, expire)
}
