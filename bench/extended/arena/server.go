package arena

import (
	"fmt"
	"time"
)

// The names of the servers.
const (
	Nothing   = "nothing-stored"
	SQLite    = "sqlite-by-hand"
	Savepoint = "savepoint"
	Recorded  = "savepoint-recorded"
)

// commitDelay is how long every server lets a write wait for others to share its sync.
const commitDelay = 100 * time.Millisecond

// A server stores matches and their rewards. It is safe for concurrent use.
type server interface {
	start(id string, s setup) (room, error)
	// checkpoint does the work that the database has deferred.
	checkpoint() error
	vacuum() error
	close() error
}

// A room is a match in play. One goroutine uses it.
type room interface {
	// tick advances the match and shows it to the clients, without waiting for the disk. It may
	// return the error of an earlier write.
	tick(c *clients) error
	// finish pays the players of a match that has ended, and waits until all of it is durable.
	finish() error
}

// open opens the named server, whose files are in dir.
func open(name, dir string) (server, error) {
	switch name {
	case Nothing:
		return forgetful{}, nil
	case SQLite:
		return openHandServer(dir)
	case Savepoint, Recorded:
		return openTypedServer(dir, name == Recorded)
	}
	return nil, fmt.Errorf("unknown server %q: choose from %v", name, []string{Nothing, SQLite, Savepoint, Recorded})
}

// forgetful is the server that stores nothing, and so shows what the game itself costs.
type forgetful struct{}

func (forgetful) start(_ string, s setup) (room, error) { return &forgetfulRoom{newMatch(s)}, nil }
func (forgetful) checkpoint() error                     { return nil }
func (forgetful) vacuum() error                         { return nil }
func (forgetful) close() error                          { return nil }

type forgetfulRoom struct{ match match }

func (r *forgetfulRoom) tick(c *clients) error {
	r.match.advance(c.inputs())
	c.show(&r.match)
	return nil
}

func (r *forgetfulRoom) finish() error { return nil }
