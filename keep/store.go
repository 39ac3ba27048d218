package keep

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"weak"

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

	buffers sync.Pool // of *[]byte
	tracked *sync.Map // *tracked by weak.Pointer[T]
	lives   *lives
}

// Register makes a kind known to the database and returns its Store.
//
// If there are problems with T, Register returns a *savepoint.KindError. The error lists every
// field of T that cannot be stored. It also lists any data in the stored games that T can no longer
// hold, for example because a field was removed or its type was changed. The other errors are the
// same as for [savepoint.Register].
func Register[T any](db *savepoint.DB, k Kind[T]) (*Store[T], error) {
	g, err := k.compile()
	if err != nil {
		return nil, err
	}
	options := bridge.Of(db).Options().(*savepoint.Options)
	g.codec.SetMaxBytes(options.MaxState)
	machines, err := savepoint.Register(db, g.machines())
	if err != nil {
		return nil, err
	}
	return &Store[T]{
		typ: g, machines: machines, maxPatch: options.MaxEvent, snapshotOnly: options.Strategy == savepoint.SnapshotOnly,
		watcher: view.New(machines, func(d *Document, _ string) Document { return *d }),
		buffers: sync.Pool{New: func() any { return new([]byte) }},
		tracked: new(sync.Map),
		lives:   &lives{byID: map[string]weak.Pointer[life]{}},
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
func (s *Store[T]) Save(ctx context.Context, id string, game *T, opts ...savepoint.WriteOption) (savepoint.Head, error) {
	if game == nil {
		return savepoint.Head{}, s.errorf("save", id, errNilGame)
	}
	t := s.track(game)
	_, sends := t.outbox.latest()
	v, err := s.read(id, game, t)
	if err != nil {
		return savepoint.Head{}, err
	}
	defer s.buffers.Put(v.buf)
	head, err := s.machines.Update(ctx, id, v.write, opts...)
	if err == nil && !head.Repeated {
		t.join(v.life, nil)
		s.deliver(id, &t.outbox, sends)
	}
	return head, err
}

// Go is like Save, but returns before the changes are on disk. It has finished reading the game by
// then, so you can release the lock and wait for the Ack afterwards. The Acks of one game resolve
// in order. If one fails, those that are queued behind it fail too.
func (s *Store[T]) Go(ctx context.Context, id string, game *T, opts ...savepoint.WriteOption) *savepoint.Ack {
	if game == nil {
		return s.failedAck(s.errorf("save", id, errNilGame))
	}
	return s.start(ctx, id, game, true, opts...)
}

// start implements Go. If the game has been deleted since it was loaded or saved, start creates it
// again if revive is set, and otherwise stores nothing.
func (s *Store[T]) start(ctx context.Context, id string, game *T, revive bool, opts ...savepoint.WriteOption) *savepoint.Ack {
	t := s.track(game)
	v, err := s.read(id, game, t)
	if err != nil {
		return s.failedAck(err)
	}
	defer s.buffers.Put(v.buf)
	ack := s.machines.GoUpdate(ctx, id, func(m *savepoint.Machine[Document]) error {
		if !revive && t.deleted(id, m.Head()) {
			return nil
		}
		return v.write(m)
	}, opts...)
	t.join(v.life, ack)
	return ack
}

// A saving is a save in progress.
type saving[T any] struct {
	store   *Store[T]
	id      string
	game    *T
	tracked *tracked
	number  uint64  // see tracked.reads
	buf     *[]byte // the document, from Store.buffers
	life    *life   // set by write
}

// read begins a save by encoding the game. The write method of the result stores that encoding.
func (s *Store[T]) read(id string, game *T, t *tracked) (saving[T], error) {
	v := saving[T]{store: s, id: id, game: game, tracked: t, number: t.reads.Add(1), buf: s.buffers.Get().(*[]byte)}
	if err := s.encode(v.buf, game, t); err != nil {
		s.buffers.Put(v.buf)
		return v, s.errorf("save", id, err)
	}
	return v, nil
}

func (v *saving[T]) write(m *savepoint.Machine[Document]) error {
	// Under a read lock, a later save may have come first, with newer values of atomic fields.
	if v.tracked.reads.Load() != v.number {
		if err := v.store.encode(v.buf, v.game, v.tracked); err != nil {
			return err
		}
	}
	if v.tracked.outbox.idle() {
		if err := v.store.typ.checkMove(m, *v.buf); err != nil {
			return err
		}
	}
	v.life = v.store.lives.of(v.id, absent(m.Head()))
	return v.store.write(m, *v.buf)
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
// deadline in Kind.Resume.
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
