package peer

import (
	"context"
	"sync"

	"github.com/liap-tui/savepoint/bench/extended/workload/cards"
)

// A Server is an entire game server: it stores card games, runs their timers, and has watchers and
// a lobby. It is safe for concurrent use.
type Server interface {
	// Play returns when the move is durable. It does nothing if the game already has a move with
	// that key.
	Play(ctx context.Context, id, player, key string, m cards.Move) error
	// Watch calls show now and after each move, until it returns false. A watcher that falls behind
	// may miss some moves, but not the last.
	Watch(id, seat string, show func(cards.Table) bool) error
	// Lobby returns the IDs of up to lobbySize games that a player is playing, or of open games if
	// player is empty.
	Lobby(player string) ([]string, error)
	// Checkpoint does the work that the database has deferred, like the function Checkpoint. It
	// also returns the first error of the server's background work, such as its timers.
	Checkpoint() error
	// Close stops the background work, and closes the database cleanly.
	Close() error
}

// A Projector is a Server with a projection.
type Projector interface {
	// Project starts the projection. The first time, it skips the moves that are already stored.
	Project() error
}

const lobbySize = 20

// Servers returns the peers that can run a Server, savepoint's first.
func Servers() []Peer {
	return []Peer{
		{Name: "savepoint", Ours: true, Serve: serveTyped},
		{Name: "savepoint-unrecorded", Ours: true, Serve: serveUnrecorded},
		{Name: "savepoint-projection", Ours: true, Serve: serveProjected},
		{Name: sqliteByHand, Serve: serveByHand(openSQLiteLog)},
		{Name: pebbleByHand, Serve: serveByHand(openPebbleLog)},
	}
}

// FirstError keeps the first error of several goroutines.
type FirstError struct {
	mu  sync.Mutex
	err error
}

// Keep keeps err, unless there is an earlier error. err may be nil.
func (f *FirstError) Keep(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		f.err = err
	}
}

// Err returns the error that was kept, or nil.
func (f *FirstError) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}
