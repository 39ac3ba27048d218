package display

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// A replay migrates each state, decodes it into today's type and encodes it again. Where that
// leaves the selected value as it is, a Field reads the value from the recorded bytes instead. Only
// the replay knows, because it may run in a server, so a Field compares the two once for each form.

// A reading tells how a replay shows the states of one form; see [Reader.State].
type reading struct {
	head  savepoint.Head
	typed any
}

// A part is the piece of an encoded state that contains the selected value.
type part struct {
	keys  []any  // lead to it: strings and ints
	bytes []byte // its encoding
	doc   any    // once decoded, the state without anything else
}

// recordedStates returns the states before and after record seq, reduced to what contains the
// selected value. It returns equal documents if the record has left that as it was. ok is false if
// the states have to be replayed.
func (f *Field) recordedStates(ctx context.Context, seq uint64) (before, after Document, ok bool) {
	was := f.chain.seek(ctx, seq-1)
	now := f.chain.seek(ctx, seq)
	if was == nil || now == nil || !f.readsAsStored(ctx, was, seq-1) || !f.readsAsStored(ctx, now, seq) {
		return before, after, false
	}
	a, b := f.partOf(was), f.partOf(now)
	if a == nil || b == nil {
		return before, after, false
	}
	if f.found && slices.Equal(a.keys, b.keys) && bytes.Equal(a.bytes, b.bytes) {
		b.doc = a.doc
		return noState, noState, true
	}
	if !f.decode(a) || !f.decode(b) {
		return before, after, false
	}
	return f.document(ctx, was), f.document(ctx, now), true
}

func (f *Field) document(ctx context.Context, s *encodedState) Document {
	r, doc := f.readings[s.form], s.part.doc
	return Document{doc, f.history.texts.State(ctx, &r.head, r.typed, doc)}
}

// readsAsStored reports whether a replay shows the selected value as it is stored in states of the
// form of s, the state after record seq.
func (f *Field) readsAsStored(ctx context.Context, s *encodedState, seq uint64) bool {
	if f.readings[s.form] != nil {
		return true
	}
	h := f.history
	if f.seek(ctx, seq) != nil || h.migrated || h.head.Version != savepoint.V(record.SplitVersion(s.form.version)) {
		return false
	}
	p := f.partOf(s)
	if p == nil || !f.decode(p) {
		return false
	}
	stored, replayed := f.storedValue(p.doc), f.storedValue(h.state.Stored)
	// With another shape, one list or map proves nothing about the fields of other elements.
	isTypical := isScalar(stored) || isLatestShape(h.texts.note(ctx, h.kind), s.form.shape)
	if !isTypical || !same(stored, replayed) {
		return false
	}
	f.readings[s.form] = &reading{h.head, h.stored.Typed}
	return true
}

func (f *Field) storedValue(state any) any {
	s := side{schema: f.history.comparer.schema, root: state}
	if at, _, ok := s.lookup(f.path, false); ok {
		return at.v
	}
	return absent{}
}

func isScalar(v any) bool {
	switch v.(type) {
	case absent, nil, []any, map[string]any, map[int64]any, map[uint64]any:
		return false
	}
	return true
}

// isLatestShape reports whether no state's shape was added to a note after the one with a number.
func isLatestShape(n *kindnote.Note, number uint32) bool {
	isState := func(s kindnote.Shape) bool { return s.Event == "" }
	return number > 0 && int(number) <= len(n.Shapes) && !slices.ContainsFunc(n.Shapes[number:], isState)
}

// partOf follows the path into s for as long as its steps are plain keys and indexes. It returns
// nil if it meets malformed bytes.
func (f *Field) partOf(s *encodedState) *part {
	if s.part != nil {
		return s.part
	}
	// In malformed bytes, the codec's Read functions index out of range. codec.Scan would prevent
	// that, but it reads the entire state.
	defer func() { _ = recover() }()
	b, at := slices.Clip(s.bytes), 0
	p := new(part)
	for _, step := range f.path {
		key, next := enter(b, at, step)
		if key == nil {
			break
		}
		p.keys, at = append(p.keys, key), next
	}
	p.bytes = b[at:codec.Skip(b, at, 1)]
	s.part = p
	return p
}

// enter returns the key or index that a step stands for in the value at b[i], and the position of
// what it selects. The key is nil if only side.lookup can tell.
func enter(b []byte, i int, step fieldpath.Step) (key any, next int) {
	if !isPlain(step) {
		return nil, 0
	}
	if at, ok := codec.Lookup(b, i, step.Name); ok {
		return step.Name, at
	}
	if n, first, ok := codec.ReadArray(b, i); ok {
		if index, err := strconv.Atoi(step.Name); err == nil && index >= 0 && index < n {
			return index, codec.Skip(b, first, index)
		}
	}
	return nil, 0
}

// isPlain reports whether a step is neither a leading dot nor the key of a wrapper.
func isPlain(step fieldpath.Step) bool { return step.Name != "" && !strings.HasPrefix(step.Name, "$") }

// decode sets p.doc, and reports whether p is a valid document.
func (f *Field) decode(p *part) bool {
	if p.doc != nil {
		return true
	}
	var doc any
	if names := f.otherKeys(p); names != nil {
		doc = names
	} else if whole, err := codec.Document(p.bytes); err == nil {
		doc = whole
	} else {
		return false
	}
	for _, key := range slices.Backward(p.keys) {
		switch key := key.(type) {
		case string:
			doc = map[string]any{key: doc}
		case int:
			doc = append(make([]any, key, key+1), doc)
		}
	}
	p.doc = doc
	return true
}

// otherKeys returns the keys of p without their values, if p is a map in which the path ends too
// early. Otherwise it returns nil.
func (f *Field) otherKeys(p *part) map[string]any {
	n, i, isMap := codec.ReadMap(p.bytes, 0)
	if !isMap || len(p.keys) == len(f.path) || !isPlain(f.path[len(p.keys)]) {
		return nil
	}
	names := make(map[string]any, n)
	for range n {
		name, next, isString := codec.ReadString(p.bytes, i)
		if !isString {
			return nil
		}
		names[string(name)] = nil
		i = codec.Skip(p.bytes, next, 1)
	}
	if has(names, codec.ValueKey) || new(side).keyOf(names, f.path[len(p.keys)], false) != nil {
		return nil
	}
	return names
}
