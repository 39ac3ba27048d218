package display

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// A Field follows the value at one path through the histories of the machines of a kind.
type Field struct {
	history *History // of the machine of the latest call of Changes
	path    fieldpath.Path

	storedAs string            // the kind's name in the keys of its machines
	chain    chain             // of the same machine as history
	readings map[form]*reading // of the forms whose values are read as they are stored

	found   bool  // some state had the path
	reached []any // the longest start of the path that a state had
	nearest any   // the value there

	unfollowed string // see Unfollowed

	versions         map[savepoint.Version]bool // of the states that were not migrated
	migrationChanged bool                       // the record of a migration changed the value
	renames          renames
}

// Field returns the Field for a path in the states of a kind. The caller must call Release.
func (r *Reader) Field(ctx context.Context, kind string, p fieldpath.Path) *Field {
	note, _, _ := kindnote.Read(ctx, r.eng, kind) // Without it, the replay reports what is wrong.
	history := r.History(ctx, kind, "")
	return &Field{
		history:  history,
		path:     p,
		storedAs: cmp.Or(note.StoredAs, kind),
		readings: map[form]*reading{},
		nearest:  absent{},
		versions: map[savepoint.Version]bool{},
		renames:  renamesOf(r.note(ctx, kind), history.comparer.schema),
	}
}

// Release ends the replay, and forgets how states are read. Call it also before you register the
// kind.
func (f *Field) Release() {
	f.history.Release()
	clear(f.readings)
}

// Changes returns what a record of any type changed at or below the path. Consecutive records of
// one machine all cost one replay, and recorded ones need none.
func (f *Field) Changes(ctx context.Context, r *savepoint.AnyRecord) (changes []Change, err error) {
	defer func() { f.migrationChanged = f.migrationChanged || (r.Reason == record.Migrated && len(changes) > 0) }()
	h := f.history
	if h.id != r.ID {
		h.Release()
		h.id = r.ID
		log := machinelog.Log{Source: h.texts.eng, Key: record.MachineKey(f.storedAs, r.ID)}
		f.chain = chain{log: log, deltas: f.chain.deltas}
	}
	if h.comparer.kept { // Its records are patches.
		return f.replayedChanges(ctx, r)
	}
	before, after, ok := f.recordedStates(ctx, r.Seq)
	if c := &f.chain; c.started && c.pos != 0 && c.pos != r.Pos {
		return nil, errReplaced
	}
	if isCreation := r.Seq == 1 && r.Name == record.Replaced; ok && !isCreation {
		return f.compare(before, after), nil
	}
	changes, err = f.replayedChanges(ctx, r)
	if errors.Is(err, ErrNeedsTypes) && f.chain.broken != nil { // They would not help.
		err = f.chain.broken
	}
	return changes, err
}

var errReplaced = errors.New("the machine was purged and created again after the record was read")

// replayedChanges is like Changes, but compares entire states.
func (f *Field) replayedChanges(ctx context.Context, r *savepoint.AnyRecord) (_ []Change, err error) {
	h, before := f.history, noState
	if r.Seq > 1 || (!h.comparer.kept && r.Name != record.Replaced) { // A first event changes the initial state.
		if before, err = f.stateAfter(ctx, r.Seq-1); err != nil {
			return nil, err
		}
	}
	h.applyPatch(r) // If that works, stateAfter has nothing to rebuild.
	after, err := f.stateAfter(ctx, r.Seq)
	if err != nil {
		return nil, err
	}
	if h.head.Pos != 0 && h.head.Pos != r.Pos {
		return nil, errReplaced
	}
	return f.compare(before, after), nil
}

// noState stands for the state of a machine that does not exist.
var noState = Document{absent{}, absent{}}

func (f *Field) stateAfter(ctx context.Context, seq uint64) (Document, error) {
	err := f.seek(ctx, seq)
	if errors.Is(err, savepoint.ErrDeleted) {
		return noState, nil
	}
	return f.history.state, err
}

// seek is like History.seek, but also notes the state's version.
func (f *Field) seek(ctx context.Context, seq uint64) error {
	err := f.history.seek(ctx, seq)
	if err == nil {
		f.noteVersion()
	}
	return err
}

func (f *Field) compare(before, after Document) []Change {
	c := f.history.comparer
	c.start(before, after)
	was, oldKeys := f.valueIn(&c.old)
	now, keys := f.valueIn(&c.now)
	a, b := was.v, now.v
	if b == (absent{}) {
		keys = oldKeys
	}
	// A pointer that now leads elsewhere is shown as a pointer. Otherwise its target is compared.
	if _, ok := c.sameObject(a, b); ok || same(a, b) || has(a, lenKey) || has(b, lenKey) {
		a, b = c.old.target(a), c.now.target(b)
	}
	a, b = c.old.withTargets(c.old.content(a), true), c.now.withTargets(c.now.content(b), true)
	if c.kept && f.unfollowed == "" && !c.isLink(b) {
		f.unfollowed = c.now.firstUnfollowed(c.now.follow(now), keys, b)
	}
	if !slices.ContainsFunc(keys, isSpan) {
		c.compare(keys, a, b)
	} else if !same(a, b) { // Indexes within a range would be misleading.
		c.add(keys, a, b)
	}
	return c.found
}

// withTargets resolves the references to slices within v, because another field may hold their
// elements. If pointers is set, it also resolves the pointers in lists, maps and interfaces, but not
// those within a struct, which may lead back to the entire game.
func (s *side) withTargets(v any, pointers bool) any {
	if !s.kept || s.isLink(v) {
		return v
	}
	switch v := v.(type) {
	case []any:
		v = slices.Clone(v)
		for i, e := range v {
			v[i] = s.partTarget(e, pointers)
		}
		return v
	case map[string]any:
		return entryTargets(s, v, pointers)
	case map[int64]any:
		return entryTargets(s, v, pointers)
	case map[uint64]any:
		return entryTargets(s, v, pointers)
	}
	return v
}

func entryTargets[K comparable](s *side, m map[K]any, pointers bool) map[K]any {
	resolved := make(map[K]any, len(m))
	for key, e := range m {
		name, isName := any(key).(string)
		isField := isName && name != codec.ValueKey && (len(s.fields) == 0 || s.fields[name] || name == objectsKey)
		resolved[key] = s.partTarget(e, pointers && !isField)
	}
	return resolved
}

// partTarget is like withTargets, but also resolves v itself. It follows at most one pointer and
// one slice on any path, because references may form a cycle.
func (s *side) partTarget(v any, pointers bool) any {
	switch {
	case !s.isLink(v):
		return s.withTargets(v, pointers)
	case pointers:
		return s.withTargets(s.target(v), false)
	case has(v, lenKey):
		return s.target(v)
	}
	return v
}

func (f *Field) valueIn(s *side) (place, []any) {
	at, keys, ok := s.lookup(f.path, false)
	f.noteNames(keys, at.v, ok)
	if ok {
		f.found = true
		return at, keys
	}
	if at.v != (absent{}) && len(keys) >= len(f.reached) {
		f.reached, f.nearest = keys, at.v
	}
	return place{v: absent{}}, nil
}

// Found reports whether Changes has seen a state that has the path.
func (f *Field) Found() bool { return f.found }

// Missing describes where the path ends, if Changes has seen states and none of them had the path.
// Otherwise it returns "".
func (f *Field) Missing() string {
	if f.found || f.nearest == (absent{}) {
		return ""
	}
	c, where := f.history.comparer, "the state"
	if len(f.reached) > 0 {
		where = c.path(f.reached)
	}
	return c.describe(where, f.nearest)
}

// describe tells what a path can select in v, which is the value at where.
func (s schema) describe(where string, v any) string {
	if list, ok := v.([]any); ok {
		return fmt.Sprintf("%s is a list of length %d, whose indexes start at [0]", where, len(list))
	}
	keys, _ := keysOf(v)
	var names []string
	for _, key := range slices.DeleteFunc(keys, s.isHidden) {
		names = append(names, s.path([]any{key}))
	}
	return where + " " + having(names)
}

// having returns the predicate of a sentence that lists the fields or keys of a value.
func having(names []string) string {
	if len(names) == 0 {
		return "has no fields or elements"
	}
	if most := 40; len(names) > most {
		names = append(names[:most], "...")
	}
	return "has " + strings.Join(names, ", ")
}
