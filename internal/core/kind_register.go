package core

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/upcast"
)

// KindRegister holds the registered kinds, and maintains a note in the file that describes each
// kind.
type KindRegister struct {
	Warm map[string]*Kind // warmStart.kinds, without those that are registered; guarded by registering

	Eng      engine.Engine
	Notes    notes.Store
	Log      *slog.Logger
	Catalog  *catalog.Catalog
	ReadOnly bool // notes are read and compared, but not written
	Shared   bool // other processes also register kinds, so notes are stored immediately

	Accepted kindnote.Acceptance
	Probe    map[string][]byte // not nil during bridge.DB.Probe, whose notes it holds

	LeaveRollbacks bool // see bridge.DB.LeaveRollbacks
	Resumed        bool // see bridge.DB.SuccessorFailed

	Registering callback.Lock // held by Register; guards the notes
	Unnoted     kindnote.Pending

	Unregistered atomic.Pointer[[]string] // kinds that only the file has; set a while after Open
	Rejected     sync.Map                 // a kind's name to the Problems of its latest KindError

	Mu     sync.Mutex // guards the maps
	ByName map[string]*Registered
	ByKey  map[string]*Kind // by the name in the keys of their machines
}

// Registered is a kind and its Store.
type Registered struct {
	Kind  *Kind
	Store any // *Store[S]
}

// Find returns the registered kind of a name, or nil.
func (r *KindRegister) Find(name string) *Kind {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	if known := r.ByName[name]; known != nil {
		return known.Kind
	}
	return nil
}

// StoreOf returns the *Store[S] of a registered kind, or nil.
func (r *KindRegister) StoreOf(name string) any {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	if known := r.ByName[name]; known != nil {
		return known.Store
	}
	return nil
}

// FindOrStub returns the kind with the given name or stored name. For an unregistered kind, it
// returns a stub without cached machines or functions, whose records can be read but whose states
// cannot be rebuilt.
func (r *KindRegister) FindOrStub(name string) *Kind {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	if known := r.ByName[name]; known != nil {
		return known.Kind
	}
	if k := r.ByKey[name]; k != nil {
		return k
	}
	return &Kind{KindNames: KindNames{Name: name, Stored: name}, Migrations: new(upcast.Graph), Machines: noMachines,
		Catalog: r.Catalog.Unregistered(name)}
}

// noMachines is the empty machine table that all unregistered kinds share.
var noMachines = new(MachineTable)

// Has reports whether a stored name belongs to a registered kind.
func (r *KindRegister) Has(stored string) bool {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	return r.ByKey[stored] != nil
}

// MachineOf splits an engine key into the kind's name and the machine's ID. For a registered kind
// that was renamed, it returns the current name rather than the one in the key.
func (r *KindRegister) MachineOf(key string) (kind, id string, ok bool) {
	kind, id, ok = SplitKey(key)
	r.Mu.Lock()
	defer r.Mu.Unlock()
	if k := r.ByKey[kind]; k != nil {
		kind = k.Name
	}
	return kind, id, ok
}

// Named returns the registered kinds with the given names, or all of them if names is empty. An
// unregistered name is an error.
func (r *KindRegister) Named(names []string) (out []*Kind, err error) {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	for _, name := range names {
		known := r.ByName[name]
		if known == nil {
			return nil, fmt.Errorf("savepoint: kind %q is not registered", name)
		}
		out = append(out, known.Kind)
	}
	if len(names) == 0 {
		for _, known := range r.ByName {
			out = append(out, known.Kind)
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
	counts, err := db.Eng.Counts(ctx)
	if err != nil {
		return nil, err
	}
	unknown := func(c engine.Count) bool {
		return !slices.ContainsFunc(known, func(k *Kind) bool { return k.Number == c.Kind })
	}
	var names []string
	if db.Opt.ReadOnly || slices.ContainsFunc(counts, unknown) { // A scan is costly under heavy writes, but a read-only database may have guessed its numbers.
		if names, err = db.Kinds.StoredNames(ctx); err != nil {
			return nil, err
		}
	}
	for _, k := range known {
		names = slices.DeleteFunc(names, func(name string) bool { return name == k.Stored })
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
	counts, err := r.Eng.Counts(ctx)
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
		err := r.Eng.Scan(ctx, "", after, 1, func(key string, _ engine.Head) error {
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
	counts, err := db.Eng.Counts(ctx)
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
			info.Events = slices.Sorted(maps.Keys(k.Types))
			if k.Stored != name {
				info.StoredAs = k.Stored
			}
		} else {
			note, _, err := kindnote.Read(ctx, db.Eng, name)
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

// Served returns the kind with the given stored name, for serving requests from the
// admin socket. It returns an error if the kind is not registered.
func (r *KindRegister) Served(stored string) (*Kind, error) {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	k := r.ByKey[stored]
	if k == nil {
		return nil, fmt.Errorf("%w: the server has not registered kind %.60q", savepoint.ErrUnsupported, stored)
	}
	return k, nil
}
