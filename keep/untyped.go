package keep

import (
	"context"
	"errors"
	"iter"
	"sync"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/view"
)

// A store implements [Store] without its type parameter, so that the code is compiled once, and not
// for each game type. Throughout the package, a game of type any holds a *T that is not nil. A nil
// *T from the application arrives as a nil interface; see anyGame.
type store struct {
	typ          *gameType
	bridge       bridge.DB
	machines     *savepoint.Store[Document]
	maxPatch     int
	storedSize   func([]byte) int
	snapshotOnly bool
	opening      opening

	// watchDocument is the Watch method of a view.View. With a field of that type, each package
	// that uses a Store would compile all of the View's methods.
	watchDocument func(ctx context.Context, id, viewer string) iter.Seq2[savepoint.State[Document], error]

	buffers sync.Pool // of *[]byte
	tracked *sync.Map // *tracked by weakGame
}

// register implements [Register].
func register(db *savepoint.DB, k *anyKind) (*store, error) {
	g, err := k.compile()
	if err != nil {
		return nil, err
	}
	options := bridge.Of(db).Options()
	g.codec.SetMaxBytes(options.MaxState)
	if !options.ReadOnly {
		names, err := namesOf(db, options.Engine)
		if err != nil {
			return nil, bridge.Errorf("register %s: %w", k.Name, err)
		}
		g.rooms.registry = registryAt(db, names, k.Name, k.goType)
	}
	machines, err := savepoint.Register(db, g.machines())
	if err != nil {
		return nil, err
	}
	s := &store{
		typ: g, bridge: bridge.Of(db), machines: machines, maxPatch: options.MaxEvent, snapshotOnly: options.Strategy == savepoint.SnapshotOnly,
		storedSize:    storedSizeFor(options),
		watchDocument: view.New(machines, func(d *Document, _ string) Document { return *d }).Watch,
		buffers:       sync.Pool{New: func() any { return new([]byte) }},
		tracked:       new(sync.Map), opening: g.rooms.open(db),
	}
	g.rooms.unsaved.Open(s.bridge.Logger().With("kind", k.Name))
	if k.Repaired != nil {
		g.rooms.locked(func() { g.rooms.repaired = s.callRepaired })
	}
	return s, nil
}

func (s *store) errorf(operation, id string, err error) error {
	return bridge.Errorf("%s %s %.60q: %w", operation, s.typ.Name, id, err)
}

var errNilGame = classified{errors.New("the game is nil"), savepoint.ErrBadEvent}

// classified wraps an error so that errors.Is also matches class, a sentinel error such as
// savepoint.ErrShape. The message does not include the text of class.
type classified struct {
	error
	class error
}

func (c classified) Unwrap() []error { return []error{c.error, c.class} }

// runTimers implements [Store.RunTimers].
func (s *store) runTimers(ctx context.Context, expire func(ctx context.Context, id string) error) error {
	if s.typ.Deadline == nil || expire == nil {
		return bridge.Errorf("run timers of %s: %w: set Kind.Deadline, and pass a non-nil function to RunTimers", s.typ.Name, savepoint.ErrUnsupported)
	}
	return s.bridge.RunTimers(ctx, s.typ.Name, expire)
}
