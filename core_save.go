package savepoint

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
)

// saveState stores a full state, for Store.Save. If a conflict needs the base of a merge, it loads
// that base and tries again.
func (db *DB) saveState(ctx context.Context, at address, state any, opts []WriteOption) (Head, error) {
	base := &mergeBase{}
	for {
		h, err := waitForWrite(ctx, func() *Ack { return db.saveStateOnce(ctx, at, state, base, opts) })
		var c *ConflictError
		if err == nil || !errors.As(err, &c) || c.base == nil {
			return h, err
		}
		base.asked = true // No lock is needed, because the state at a given seq never changes.
		st, err := above.stateAt(ctx, db, at, c.Want)
		base.err = err
		if err == nil {
			base.value = at.kind.value(st)
		}
	}
}

func (db *DB) saveStateOnce(ctx context.Context, at address, state any, base *mergeBase, opts []WriteOption) *Ack {
	o := newWriteOptions(opts)
	return db.write(ctx, request{at, opSave, o}, func(d *draft) error {
		enc, err := d.encodeSaved(state)
		if err != nil {
			return fmt.Errorf("encode the state: %w", err)
		}
		done, err := d.beginRecord(ctx, nil, enc)
		var c *ConflictError
		if errors.As(err, &c) {
			enc, err = base.resolve(d, c, enc)
		}
		if err != nil || done || enc == nil {
			return err
		}
		d.noteSave(enc)
		return d.replace(reasonSaved, enc)
	})
}

func (p ConflictPolicy) validate(hasMerge bool) error {
	switch {
	case p > ConflictManual:
		return fmt.Errorf("unknown conflict policy %d: set Kind.OnConflict to one of the ConflictPolicy constants", uint8(p))
	case hasMerge && p != ConflictRefuse && p != ConflictMerge:
		return errors.New("Kind.Merge already resolves conflicts: omit Kind.OnConflict")
	}
	return nil
}

// mergeBase holds the base of a three-way merge: the state at the seq that a conflicting Save
// passed to IfSeq. Save loads that state only after its first attempt has hit the conflict, and
// does not hold the machine's lock while it does so.
type mergeBase struct {
	asked bool  // Save has looked it up
	value any   // *S; nil if the state is not known
	err   error // why it is not known
}

// resolve returns the state that a conflicting Save should store: enc unchanged, enc merged with
// the live state, or nil to store nothing.
func (b *mergeBase) resolve(d *draft, c *ConflictError, enc []byte) ([]byte, error) {
	k := d.m.kind
	if !d.m.exists() || c.Want > c.Have {
		return nil, c
	}
	if k.merge == nil {
		switch k.onConflict {
		case ConflictRefuse:
			return nil, c
		case ConflictUseLatest:
			return nil, nil
		case ConflictUseIncoming:
			return enc, nil
		}
	}
	if !b.asked {
		c.base = b
		return nil, c
	}
	now, err := k.encode(d.value())
	if err != nil {
		return nil, err
	}
	if k.onConflict == ConflictManual {
		return nil, b.addSides(k, c, enc, now)
	}
	if b.value == nil {
		return nil, errors.Join(c, fmt.Errorf("no base state for the merge: cannot load the state at the seq passed to IfSeq: %w", b.err))
	}
	if k.merge != nil {
		mine, theirs, err := decodeSides(k, enc, now)
		if err != nil {
			return nil, err
		}
		merged, err := k.merge(b.value, mine, theirs)
		if err != nil {
			return nil, d.refusal("", err, err)
		}
		return d.encodeSaved(merged)
	}
	began, err := k.encode(b.value)
	if err != nil {
		return nil, err
	}
	return mergeEncoded(c, began, enc, now)
}

// addSides fills in c.Base, c.Mine and c.Theirs for ConflictManual, and returns c. The three states
// are copies that the application may keep.
func (b *mergeBase) addSides(k *kind, c *ConflictError, mine, theirs []byte) error {
	m, t, err := decodeSides(k, mine, theirs)
	if err != nil {
		return err
	}
	c.Mine, c.Theirs = k.plain(m), k.plain(t)
	if b.value != nil {
		c.Base = k.plain(b.value)
	}
	return c
}

// decodeSides decodes the two conflicting states, mine and theirs, into a *S each.
func decodeSides(k *kind, mine, theirs []byte) (m, t any, err error) {
	if m, err = k.decode(mine); err == nil {
		t, err = k.decode(theirs)
	}
	if err != nil {
		return nil, nil, err
	}
	return k.value(m), k.value(t), nil
}

// mergeEncoded does a three-way merge of encoded states. If mine and theirs changed a value in
// different ways, it returns c as the error, with the paths of those values in c.Where.
func mergeEncoded(c *ConflictError, base, mine, theirs []byte) ([]byte, error) {
	var docs [3]any
	for i, b := range [][]byte{base, mine, theirs} {
		var err error
		if docs[i], err = codec.Document(b); err != nil {
			return nil, err
		}
	}
	m := merger{}
	merged := m.merge("", docs[0], docs[1], docs[2])
	if len(m.where) > 0 {
		c.Where = m.where
		return nil, c
	}
	return codec.Marshal(merged)
}

// merger merges documents and collects the paths of the values that it cannot merge.
type merger struct{ where []string }

// absentValue stands for the value of a key that is missing from a map.
type absentValue struct{}

func (m *merger) merge(path string, base, mine, theirs any) any {
	switch {
	case sameValue(mine, theirs) || sameValue(base, theirs):
		return mine
	case sameValue(base, mine):
		return theirs
	}
	// Interface values are merged field by field only if they have the same concrete type.
	name := codec.TypeNameOf(mine)
	if name != codec.TypeNameOf(theirs) {
		m.where = append(m.where, path)
		return mine
	}
	if name != codec.TypeNameOf(base) {
		base = absentValue{}
	}
	if a, b, c, ok := mapsOf[string](base, mine, theirs); ok {
		return mergeMaps(m, path, a, b, c)
	}
	if a, b, c, ok := mapsOf[int64](base, mine, theirs); ok {
		return mergeMaps(m, path, a, b, c)
	}
	m.where = append(m.where, path)
	return mine
}

func sameValue(a, b any) bool {
	_, aAbsent := a.(absentValue)
	_, bAbsent := b.(absentValue)
	if aAbsent || bAbsent {
		return aAbsent && bAbsent
	}
	return codec.Equal(a, b)
}

// mapsOf converts all three values to maps with keys of type K. ok reports whether both mine and
// theirs are such maps. If base is not, it counts as an empty map, because both sides have replaced
// it with a map.
func mapsOf[K cmp.Ordered](base, mine, theirs any) (a, b, c map[K]any, ok bool) {
	a, _ = mapOf[K](base)
	b, mineIsMap := mapOf[K](mine)
	c, theirsIsMap := mapOf[K](theirs)
	return a, b, c, mineIsMap && theirsIsMap
}

// mapOf returns v as a map with keys of type K, and reports whether it is one. An empty map matches
// every key type.
func mapOf[K cmp.Ordered](v any) (m map[K]any, ok bool) {
	switch v := v.(type) {
	case map[K]any:
		return v, true
	case map[string]any:
		return nil, len(v) == 0
	}
	return nil, false
}

func mergeMaps[K cmp.Ordered](m *merger, path string, base, mine, theirs map[K]any) map[K]any {
	keys := map[K]bool{}
	for _, side := range []map[K]any{base, mine, theirs} {
		for k := range side {
			keys[k] = true
		}
	}
	at := func(side map[K]any, k K) any {
		if v, there := side[k]; there {
			return v
		}
		return absentValue{}
	}
	out := map[K]any{}
	for _, k := range slices.Sorted(maps.Keys(keys)) {
		sub := fmt.Sprint(k)
		if path != "" {
			sub = path + "." + sub
		}
		v := m.merge(sub, at(base, k), at(mine, k), at(theirs, k))
		if _, gone := v.(absentValue); !gone {
			out[k] = v
		}
	}
	return out
}

const timestampName = "2006-01-02T15:04:05.000000Z"

// revisionName returns the name for a revision that saves enc at time now. last is the name of the
// latest revision, and before is the state that enc replaces.
func revisionName(k *kind, last string, now int64, before any, enc []byte) (string, error) {
	switch k.revisions {
	case SemanticRevisions:
		return semanticName(k.version.Major, last, before, enc)
	case TimestampRevisions:
		at := stored(now)
		if latest, err := time.Parse(timestampName, last); err == nil && !at.After(latest) {
			at = latest.Add(time.Microsecond)
		}
		return at.Format(timestampName), nil
	case HashedRevisions:
		doc, err := codec.Document(enc)
		if err != nil {
			return "", fmt.Errorf("convert the state to a document: %w", err)
		}
		h := sha256.New()
		codec.SumDocument(h, doc)
		return fmt.Sprintf("%x", h.Sum(nil)[:16]), nil
	}
	return "", nil
}

// semanticName returns the revision name that follows last under SemanticRevisions. It raises the
// patch number if the state has the same keys as before, and otherwise the minor number. A new
// major version of the kind starts again at major.0.0.
func semanticName(major uint16, last string, before any, enc []byte) (string, error) {
	var m, minor, patch uint
	if n, _ := fmt.Sscanf(last, "%d.%d.%d", &m, &minor, &patch); n != 3 || m != uint(major) {
		return fmt.Sprintf("%d.0.0", major), nil
	}
	was, err := codec.Normalize(before)
	if err != nil {
		return "", fmt.Errorf("convert the previous state to a document: %w", err)
	}
	is, err := codec.Document(enc)
	if err != nil {
		return "", fmt.Errorf("convert the state to a document: %w", err)
	}
	if sameKeys(was, is) {
		return fmt.Sprintf("%d.%d.%d", major, minor, patch+1), nil
	}
	return fmt.Sprintf("%d.%d.0", major, minor+1), nil
}

// sameKeys reports whether two documents have the same keys in all their maps. Maps
// inside lists are not compared.
func sameKeys(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		if b, ok := b.(map[string]any); ok {
			return sameKeysIn(a, b)
		}
		b, ok := b.(map[int64]any)
		return ok && len(a) == 0 && len(b) == 0
	case map[int64]any:
		if b, ok := b.(map[int64]any); ok {
			return sameKeysIn(a, b)
		}
		b, ok := b.(map[string]any)
		return ok && len(a) == 0 && len(b) == 0
	case map[uint64]any:
		b, ok := b.(map[uint64]any)
		return ok && sameKeysIn(a, b)
	}
	switch b.(type) {
	case map[string]any, map[int64]any, map[uint64]any:
		return false
	}
	return true
}

func sameKeysIn[K comparable](a, b map[K]any) bool {
	if len(a) != len(b) {
		return false
	}
	for k, v := range a {
		if w, there := b[k]; !there || !sameKeys(v, w) {
			return false
		}
	}
	return true
}
