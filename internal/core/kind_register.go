package core

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/extract"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/upcast"
)

// A KindRegister holds the registered kinds. It is safe for concurrent use.
type KindRegister struct {
	Engine      engine.Engine    // the database's; in an extract, it has the counts of the source
	Registering callback.Lock    // held by Register; guards the notes of the kinds
	Unnoted     kindnote.Pending // the notes that are stored before the next write to their kinds

	catalog      *catalog.Catalog
	unregistered atomic.Pointer[[]string] // kinds that only the file has; set a while after Open

	mu     sync.Mutex // guards the maps
	byName map[string]*registered
	byKey  map[string]*Kind // by the name in the keys of their machines
}

// registered is a kind and its Store.
type registered struct {
	kind  *Kind
	store any // *Store[S]
}

func (r *KindRegister) init(db *DB) {
	r.Engine = db.Engine
	if db.Options.ReadOnly {
		r.Engine = extract.WithSourceCounts(db.Engine)
	}
	r.catalog = db.Catalog
	r.byName = map[string]*registered{}
	r.byKey = map[string]*Kind{}
}

// Add publishes a kind and its *Store[S]. The caller holds Registering.
func (r *KindRegister) Add(k *Kind, store any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byName[k.Name] = &registered{k, store}
	r.byKey[k.StoredName] = k
}

// Find returns the registered kind of a name, or nil.
func (r *KindRegister) Find(name string) *Kind {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known := r.byName[name]; known != nil {
		return known.kind
	}
	return nil
}

// StoreOf returns the *Store[S] of a registered kind, or nil.
func (r *KindRegister) StoreOf(name string) any {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known := r.byName[name]; known != nil {
		return known.store
	}
	return nil
}

// FindOrStub returns the kind with the given name or stored name. For an unregistered kind, it
// returns a stub without cached machines or functions, whose records can be read but whose states
// cannot be rebuilt.
func (r *KindRegister) FindOrStub(name string) *Kind {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known := r.byName[name]; known != nil {
		return known.kind
	}
	if k := r.byKey[name]; k != nil {
		return k
	}
	return &Kind{
		kindNames:  kindNames{Name: name, StoredName: name},
		Migrations: new(upcast.Graph),
		machines:   noMachines,
		Catalog:    r.catalog.Unregistered(name),
	}
}

// noMachines is the empty machine table that all unregistered kinds share.
var noMachines = new(machineTable)

// FindStored returns the registered kind that has the given stored name, or nil.
func (r *KindRegister) FindStored(stored string) *Kind {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byKey[stored]
}

// Has reports whether a stored name belongs to a registered kind.
func (r *KindRegister) Has(stored string) bool { return r.FindStored(stored) != nil }

// All returns the registered kinds, in no particular order.
func (r *KindRegister) All() []*Kind {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []*Kind
	for _, known := range r.byName {
		all = append(all, known.kind)
	}
	return all
}

// Named returns the registered kinds with the given names, or all of them if names is empty. An
// unregistered name is an error.
func (r *KindRegister) Named(names []string) (out []*Kind, err error) {
	if len(names) == 0 {
		return r.All(), nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range names {
		known := r.byName[name]
		if known == nil {
			return nil, fmt.Errorf("savepoint: kind %q is not registered", name)
		}
		out = append(out, known.kind)
	}
	return out, nil
}

// ReportUnregistered makes Stats list the given kinds of the file until they are registered.
func (r *KindRegister) ReportUnregistered(names []string) { r.unregistered.Store(&names) }

// MachineOf splits an engine key into the kind's name and the machine's ID. For a registered kind
// that was renamed, it returns the current name rather than the one in the key.
func (r *KindRegister) MachineOf(key string) (kind, id string, ok bool) {
	kind, id, ok = SplitKey(key)
	r.mu.Lock()
	defer r.mu.Unlock()
	if k := r.byKey[kind]; k != nil {
		kind = k.Name
	}
	return kind, id, ok
}
