package keep

import (
	"errors"
	"reflect"
	"runtime"
	"sync"
	"weak"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/atomicfile"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// A process may close its database and open it again, as package handover does after a failed
// deploy. The games that are still in memory must not count as new ones then, or a late Send would
// take an ID from the game that has just been loaded. So the owners of a kind outlast the DB.
//
// An application may go on with its old games, or load them again. An old game is therefore saved
// until a copy from a later opening is sent or saved. From then on it is outdated.

// An opening counts the times that this process has opened a file. A later one is greater.
type opening uint64

// A home identifies the games of one kind in one file.
type home struct {
	path, kind string
	game       reflect.Type
}

// homes holds the owners of each home for as long as a Store or one of their games is in memory.
var homes = struct {
	sync.Mutex
	owners map[home]weak.Pointer[owners]
}{owners: map[home]weak.Pointer[owners]{}}

// ownersAt returns the owners of a kind in the file of db.
func ownersAt(db *savepoint.DB, kind string, game reflect.Type) *owners {
	h := home{atomicfile.Abs(db.Path()), kind, game}
	homes.Lock()
	defer homes.Unlock()
	if o := homes.owners[h].Value(); o != nil && !o.openElsewhere(db) {
		return o
	}
	fresh := newOwners()
	w := weak.Make(fresh)
	homes.owners[h] = w
	runtime.AddCleanup(fresh, func(w weak.Pointer[owners]) {
		homes.Lock()
		defer homes.Unlock()
		if homes.owners[h] == w {
			delete(homes.owners, h)
		}
	}, w)
	return fresh
}

// openElsewhere reports whether o belongs to another DB that is still open. The file's lock allows
// that only if it is another file, which has been moved or removed.
func (o *owners) openElsewhere(db *savepoint.DB) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	other := o.db.Value()
	return other != nil && other != db && !isClosed(bridge.Of(other).Closing())
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// open returns the opening that db is. The earlier ones are closed.
func (o *owners) open(db *savepoint.DB) opening {
	o.mu.Lock()
	defer o.mu.Unlock()
	if w := weak.Make(db); o.db != w {
		o.db = w
		o.opening++
	}
	return o.opening
}

var errOutdated = classified{errors.New("the game is from before the database was closed, and has been loaded again since: stop using it"), savepoint.ErrClosed}
