package core

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/extract"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/savepoint"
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
	return &Kind{kindNames: kindNames{Name: name, StoredName: name}, Migrations: new(upcast.Graph), machines: noMachines,
		Catalog: r.catalog.Unregistered(name)}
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
	all, _ := r.Named(nil) // It fails only for a name.
	return all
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

// Named returns the registered kinds with the given names, or all of them if names is empty. An
// unregistered name is an error.
func (r *KindRegister) Named(names []string) (out []*Kind, err error) {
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
	known, err := db.Kinds.Named(nil)
	if err != nil {
		return nil, err
	}
	counts, err := db.Engine.Counts(ctx)
	if err != nil {
		return nil, err
	}
	unknown := func(c engine.Count) bool {
		return !slices.ContainsFunc(known, func(k *Kind) bool { return k.Number == c.Kind })
	}
	var names []string
	if db.Options.ReadOnly || slices.ContainsFunc(counts, unknown) { // A scan is costly under heavy writes, but a read-only database may have guessed its numbers.
		if names, err = db.Kinds.StoredNames(ctx); err != nil {
			return nil, err
		}
	}
	for _, k := range known {
		names = slices.DeleteFunc(names, func(name string) bool { return name == k.StoredName })
		names = append(names, k.Name)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// StoredNames returns the names of the kinds that have machines in the file. It scans for one
// machine of each kind, and stops once it has as many kinds as the engine's counts list. That
// avoids a final scan past the last kind, which can be slow: to be sure that there is no further
// key, the engine may check all machines.
func (r *KindRegister) StoredNames(ctx context.Context) (names []string, err error) {
	counts, err := r.Engine.Counts(ctx)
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
		err := r.Engine.Scan(ctx, "", after, 1, func(key string, _ engine.Head) error {
			kind, _, ok := SplitKey(key)
			found = true
			after = key
			if ok {
				names = append(names, kind)
				after = KeyOf(kind, strings.Repeat("\xff", maxID)) // No ID is greater.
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

// KindInfos implements DB.Kinds of the root package.
func (db *DB) KindInfos(ctx context.Context) ([]savepoint.KindInfo, error) {
	if db.Closed.Load() {
		return nil, savepoint.ErrClosed
	}
	names, err := db.kindNames(ctx)
	if err != nil {
		return nil, savepoint.Outwardf("list the kinds: %w", err)
	}
	counts, err := db.Engine.Counts(ctx)
	if err != nil {
		return nil, savepoint.Outwardf("list the kinds: %w", err)
	}
	var out []savepoint.KindInfo
	for _, name := range names {
		info := savepoint.KindInfo{Name: name, Versions: map[savepoint.Version]int64{}, Phases: map[string]int64{}}
		var number uint32
		if k := db.Kinds.Find(name); k != nil {
			number = k.Number
			info.Registered = true
			info.Ignored = k.Fields.Left()
			info.Events = slices.Sorted(maps.Keys(k.Events))
			if k.StoredName != name {
				info.StoredAs = k.StoredName
			}
		} else {
			note, _, err := kindnote.Read(ctx, db.Engine, name)
			if err != nil && !errors.Is(err, savepoint.ErrNewer) {
				return nil, savepoint.Outwardf("list the kinds: %q: %w", name, err)
			}
			number, info.Events = note.Number, slices.Sorted(maps.Keys(note.Events))
		}
		for _, c := range counts {
			if c.Kind != number {
				continue
			}
			info.Versions[savepoint.UnpackVersion(c.Schema)] += c.Machines
			if c.Deleted {
				info.Deleted += c.Machines
				continue
			}
			info.Machines += c.Machines
			info.Phases[c.Phase] += c.Machines
		}
		out = append(out, info)
	}
	return out, nil
}
