package core

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// KindInfos describes the kinds that are registered or have machines, sorted by name. It implements
// DB.Kinds of the root package.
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
		info := savepoint.KindInfo{
			Name:     name,
			Versions: map[savepoint.Version]int64{},
			Phases:   map[string]int64{},
		}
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
			number = note.Number
			info.Events = slices.Sorted(maps.Keys(note.Events))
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

// kindNames returns the names of all kinds that are registered or have machines.
func (db *DB) kindNames(ctx context.Context) ([]string, error) {
	known := db.Kinds.All()
	counts, err := db.Engine.Counts(ctx)
	if err != nil {
		return nil, err
	}
	unknown := func(c engine.Count) bool {
		return !slices.ContainsFunc(known, func(k *Kind) bool { return k.Number == c.Kind })
	}
	var names []string
	// A scan is costly under heavy writes, but a read-only database may have guessed its numbers.
	if db.Options.ReadOnly || slices.ContainsFunc(counts, unknown) {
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
