package savepoint

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/notes"
)

// kindRegister holds the registered kinds, and maintains a note in the file that describes each
// kind.
type kindRegister struct {
	warm map[string]*kind // warmStart.kinds, without those that are registered; guarded by registering

	eng      engine.Engine
	notes    notes.Store
	log      *slog.Logger
	catalog  *catalog.Catalog
	readOnly bool // notes are read and compared, but not written
	shared   bool // other processes also register kinds, so notes are stored immediately

	accepted kindnote.Acceptance
	probe    map[string][]byte // not nil during bridge.DB.Probe, whose notes it holds

	leaveRollbacks bool // see bridge.DB.LeaveRollbacks
	resumed        bool // see bridge.DB.SuccessorFailed

	registering callback.Lock // held by Register; guards the notes
	unnoted     kindnote.Pending

	unregistered atomic.Pointer[[]string] // kinds that only the file has; set a while after Open
	rejected     sync.Map                 // a kind's name to the Problems of its latest KindError

	mu     sync.Mutex // guards the maps
	byName map[string]*registered
	byKey  map[string]*kind // by the name in the keys of their machines
}

// registered is a kind and its Store.
type registered struct {
	kind  *kind
	store any // *Store[S]
}

// find returns the registered kind of a name, or nil.
func (r *kindRegister) find(name string) *kind {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known := r.byName[name]; known != nil {
		return known.kind
	}
	return nil
}

// storeOf returns the *Store[S] of a registered kind, or nil.
func (r *kindRegister) storeOf(name string) any {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known := r.byName[name]; known != nil {
		return known.store
	}
	return nil
}

// findOrStub returns the kind with the given name or stored name. For an unregistered kind, it
// returns a stub without cached machines or functions, whose records can be read but whose states
// cannot be rebuilt.
func (r *kindRegister) findOrStub(name string) *kind {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known := r.byName[name]; known != nil {
		return known.kind
	}
	if k := r.byKey[name]; k != nil {
		return k
	}
	return &kind{kindNames: kindNames{name: name, stored: name}, migrations: new(migrations), machines: noMachines,
		catalog: r.catalog.Unregistered(name)}
}

// noMachines is the empty machine table that all unregistered kinds share.
var noMachines = new(machineTable)

// has reports whether a stored name belongs to a registered kind.
func (r *kindRegister) has(stored string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byKey[stored] != nil
}

// machineOf splits an engine key into the kind's name and the machine's ID. For a registered kind
// that was renamed, it returns the current name rather than the one in the key.
func (r *kindRegister) machineOf(key string) (kind, id string, ok bool) {
	kind, id, ok = splitKey(key)
	r.mu.Lock()
	defer r.mu.Unlock()
	if k := r.byKey[kind]; k != nil {
		kind = k.name
	}
	return kind, id, ok
}

// named returns the registered kinds with the given names, or all of them if names is empty. An
// unregistered name is an error.
func (r *kindRegister) named(names []string) (out []*kind, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range names {
		known := r.byName[name]
		if known == nil {
			return nil, fmt.Errorf("savepoint: kind %q is not registered", name)
		}
		out = append(out, known.kind)
	}
	if len(names) == 0 {
		for _, known := range r.byName {
			out = append(out, known.kind)
		}
	}
	return out, nil
}

// kindNames returns the names of all kinds that are registered or have machines.
func (db *DB) kindNames(ctx context.Context) ([]string, error) {
	known, err := db.kinds.named(nil)
	if err != nil {
		return nil, err
	}
	counts, err := db.eng.Counts(ctx)
	if err != nil {
		return nil, err
	}
	unknown := func(c engine.Count) bool {
		return !slices.ContainsFunc(known, func(k *kind) bool { return k.number == c.Kind })
	}
	var names []string
	if db.opt.ReadOnly || slices.ContainsFunc(counts, unknown) { // A scan is costly under heavy writes, but a read-only database may have guessed its numbers.
		if names, err = db.kinds.storedNames(ctx); err != nil {
			return nil, err
		}
	}
	for _, k := range known {
		names = slices.DeleteFunc(names, func(name string) bool { return name == k.stored })
		names = append(names, k.name)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// storedNames returns the names of the kinds that have machines in the file. It scans for one
// machine of each kind, and stops once it has as many kinds as the engine's counts list. That
// avoids a final scan past the last kind, which can be slow: to be sure that there is no further
// key, the engine may check all machines.
func (r *kindRegister) storedNames(ctx context.Context) (names []string, err error) {
	counts, err := r.eng.Counts(ctx)
	if err != nil {
		return nil, err
	}
	counted := map[uint32]bool{}
	for _, c := range counts {
		counted[c.Kind] = true
	}
	hasCorruptHeads := counted[0] // Their kind is unknown, so the counts may lack a kind.
	var after string
	for hasCorruptHeads || len(names) < len(counted) {
		found := false
		err := r.eng.Scan(ctx, "", after, 1, func(key string, _ engine.Head) error {
			kind, _, ok := splitKey(key)
			found = true
			after = key
			if ok {
				names = append(names, kind)
				after = keyOf(kind, strings.Repeat("\xff", maxID)) // No ID is greater.
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		if !found {
			break
		}
	}
	return names, nil
}
