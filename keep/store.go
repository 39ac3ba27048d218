package keep

import (
	"context"
	"errors"
	"reflect"
	"sync"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/view"
)

// A Store saves and loads the games of one Kind. It is safe for concurrent use.
type Store[T any] struct {
	typ          *gameType[T]
	bridge       bridge.DB
	machines     *savepoint.Store[Document]
	watcher      *view.View[Document, Document]
	maxPatch     int
	snapshotOnly bool
	shared       bool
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
// Each problem comes with its likeliest remedies, but there are others. Any type can be converted
// with [Convert]. If an interface holds one of a few global values, you can name those in
// Kind.External instead of registering their types. If another module's type has only plain data in
// its unexported fields, you can list its package in Kind.Packages. Stored data that T cannot hold
// can be converted by a [Migration].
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
	if options.Now != nil {
		g.rooms.since = options.Now()
	}
	g.codec.SetMaxBytes(options.MaxState)
	if !options.ReadOnly {
		names, err := namesOf(db, options.Engine)
		if err != nil {
			return nil, bridge.Of(db).Errorf("register %s: %w", k.Name, err)
		}
		g.rooms.registry = registryAt(db, names, k.Name, reflect.TypeFor[T]())
	}
	machines, err := savepoint.Register(db, g.machines(k.Attach != nil))
	if err != nil {
		return nil, err
	}
	s := &Store[T]{
		typ: g, bridge: bridge.Of(db), machines: machines, maxPatch: options.MaxEvent, snapshotOnly: options.Strategy == savepoint.SnapshotOnly,
		watcher: view.New(machines, func(d *Document, _ string) Document { return *d }),
		buffers: sync.Pool{New: func() any { return new([]byte) }},
		tracked: new(sync.Map), opening: g.rooms.open(db), shared: options.Shared,
	}
	g.rooms.unsaved.Open(s.bridge.Logger().With("kind", k.Name))
	if k.Repaired != nil {
		g.rooms.locked(func() { g.rooms.repaired = s.callRepaired })
	}
	return s, nil
}

// Machines returns the underlying store, for the operations that do not need the game's type, such
// as List, Delete, Purge, Fork, Events, Migrate and Verify.
func (s *Store[T]) Machines() *savepoint.Store[Document] { return s.machines }

// Skipped returns the fields that are not stored, each with the reason, as in "Player.conn
// (connection)".
//
// Channels, functions, timers, contexts, loggers and connections are skipped, and so is any
// pointer, slice, array, set or map of them. A connection is an interface or another module's type
// with a Close() error method, another module's type named Conn, an interface of package io, or an
// http.ResponseWriter.
//
// If such a field is part of the game after all, such as rules behind an interface with a Close
// method, register its concrete type, name its value in Kind.External, give its type a conversion,
// or tag it `keep:"name"`. If a slice or map mixes such values with ones that cannot be stored, the
// latter are loaded as nil in a slice and are omitted from a map; with the tag, they are an error.
// Reload and Revert leave them in place.
func (s *Store[T]) Skipped() []string { return s.typ.codec.Skipped() }

func (s *Store[T]) failedAck(err error) *savepoint.Ack {
	return s.bridge.FailedAck(err).(*savepoint.Ack)
}

// unfinished returns the Ack of the write that has returned err, if its caller stopped waiting.
func (s *Store[T]) unfinished(err error) *savepoint.Ack {
	return s.bridge.UnfinishedAck(err).(*savepoint.Ack)
}

func (s *Store[T]) errorf(operation, id string, err error) error {
	return s.bridge.Errorf("%s %s %.60q: %w", operation, s.typ.Name, id, err)
}

var errNilGame = classified{errors.New("the game is nil"), savepoint.ErrBadEvent}

// classified wraps an error so that errors.Is also matches class, a sentinel error such as
// savepoint.ErrShape. The message does not include the text of class.
type classified struct {
	error
	class error
}

func (c classified) Unwrap() []error { return []error{c.error, c.class} }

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
// deadline by [savepoint.DB.Downtime], as the Downtime example does. If players can undo,
// Kind.Resume must then move both the deadline and the time at which the clock started.
//
// The errors are the same as for [savepoint.Store.RunTimers].
func (s *Store[T]) RunTimers(ctx context.Context, expire func(ctx context.Context, id string) error) error {
	if s.typ.Deadline == nil || expire == nil {
		return s.bridge.Errorf("run timers of %s: %w: set Kind.Deadline, and pass a non-nil function to RunTimers", s.typ.Name, savepoint.ErrUnsupported)
	}
	return s.bridge.RunTimers(ctx, s.typ.Name, expire)
}
