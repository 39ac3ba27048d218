// Package view shows machines to players: each sees what the program lets him see, and the code that talks to players can reach nothing else.
//
//	hands := view.New(games, func(g *Game, viewer string) Table { ... })
//	for seen, err := range hands.Watch(ctx, "game-1", "ann") { send(seen.Value) }
package view

import (
	"context"
	"sync"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/carry"
)

// A View shows the machines of a Store. V is what a player gets: a type of its own, so that a field that the state gets later stays hidden until
// somebody shows it. All methods may be called from several goroutines.
type View[S, V any] struct {
	games *savepoint.Store[S]
	see   func(*S, string) V

	mu      sync.Mutex
	watched map[string]*table[S, V] // by id
}

// New returns a View. see returns what a viewer may see of a state. viewer is what the program passes to the methods, from a login and not from a request: package view knows
// no players, and a name that nobody has gets what see returns for it. So see shows something hidden only to whom it belongs, as in state.Hands[viewer].
//
// see must not change the state, and runs in several goroutines at once. What it returns may share memory with the state, and nobody may change that: several viewers get the same. If
// it panics, so does the method that was called, or the loop of Watch, for that viewer and for nobody else.
func New[S, V any](games *savepoint.Store[S], see func(state *S, viewer string) V) *View[S, V] {
	return &View[S, V]{games: games, see: see, watched: map[string]*table[S, V]{}}
}

// Load returns what a viewer may see of a machine now. The errors are those of Store.Load; their texts are for the server's log, and not for players.
func (v *View[S, V]) Load(ctx context.Context, id, viewer string) (savepoint.State[V], error) {
	st, err := v.games.Load(ctx, id)
	return v.show(&st, viewer, err)
}

// At returns what a viewer may see of the state at a point, by the rules of today. The errors are those of Store.At.
func (v *View[S, V]) At(ctx context.Context, id, viewer string, p savepoint.Point) (savepoint.State[V], error) {
	st, err := v.games.At(ctx, id, p)
	return v.show(&st, viewer, err)
}

// Package inspect shows many states in a row as a player sees them, which At would replay one by one.
func init() {
	carry.View = func(v any) (string, any) { return v.(interface{ parts() (string, any) }).parts() }
}

func (v *View[S, V]) parts() (kind string, see any) { return v.games.Kind(), v.see }

func (v *View[S, V]) show(st *savepoint.State[S], viewer string, err error) (savepoint.State[V], error) {
	if err != nil {
		return savepoint.State[V]{}, err
	}
	return savepoint.State[V]{Head: st.Head, Value: v.see(&st.Value, viewer)}, nil
}
