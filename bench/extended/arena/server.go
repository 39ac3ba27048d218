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
	start(id string, s setup) (table, error)
	// checkpoint does the work that the database has deferred.
	checkpoint() error
	vacuum() error
	close() error
}

// A table is a match whose caller sets the pace. One goroutine uses it.
type table interface {
	// tick advances the match without waiting for the disk. It may return the error of an earlier
	// write.
	tick(inputs []input) error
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

func (forgetful) start(_ string, s setup) (table, error) { return &forgetfulTable{newMatch(s)}, nil }
func (forgetful) checkpoint() error                      { return nil }
func (forgetful) vacuum() error                          { return nil }
func (forgetful) close() error                           { return nil }

type forgetfulTable struct{ match match }

func (t *forgetfulTable) tick(inputs []input) error {
	t.match.advance(inputs)
	return nil
}

func (t *forgetfulTable) state() *match { return &t.match }
func (t *forgetfulTable) finish() error { return nil }
