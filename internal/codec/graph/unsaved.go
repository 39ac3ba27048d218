package graph

import (
	"bytes"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/graphdoc"
)

// This file finds the unsaved changes of a graph, and combines them with a repair. They need not be
// a move: the graph may point to an account, which the rest of the server changes at any time.
//
// The unit of a change is a field of the root or, if that is a list, one of its elements. Going
// deeper could give a correction to a player who has since taken the place.

// A piece locates a value in a document. The zero piece stands for a missing value.
type piece struct {
	doc        []byte
	start, end int
}

func pieceAt(doc []byte, i int) piece { return piece{doc, i, codec.Skip(doc, i, 1)} }

func (s piece) bytes() []byte      { return s.doc[s.start:s.end] }
func (s piece) equal(t piece) bool { return bytes.Equal(s.bytes(), t.bytes()) }

// rootFields returns the entries of a document by their keys.
func rootFields(doc []byte) map[string]piece {
	fields := map[string]piece{}
	n, i, _ := codec.ReadMap(doc, 0)
	for range n {
		key, value, _ := codec.ReadString(doc, i)
		s := pieceAt(doc, value)
		fields[string(key)], i = s, s.end
	}
	return fields
}

// parts splits a list into what precedes its elements, and the elements. The elements of the table
// of objects are its entries. It returns nil for a missing or nil list.
func (s piece) parts(isTable bool) []piece {
	if s.doc == nil {
		return nil
	}
	i := s.start
	size := 1
	read := codec.ReadArray
	if isTable {
		size, read = 2, codec.ReadMap
	} else if value, wrapped := codec.Lookup(s.doc, i, valueKey); wrapped {
		i = value
	}
	n, i, ok := read(s.doc, i)
	if !ok {
		return nil
	}
	parts := []piece{{s.doc, s.start, i}}
	for range n {
		next := codec.Skip(s.doc, i, size)
		parts, i = append(parts, piece{s.doc, i, next}), next
	}
	return parts
}

// unsaved describes how a graph differs from the document that it has last saved or loaded.
type unsaved struct {
	saved      *image
	base, mine map[string]piece // the fields of that document in the current type, and of the graph
	keys       []string         // of the fields that differ, in order
}

// findUnsaved returns the unsaved changes of a graph, or nil if there are none. If the graph cannot
// be encoded, any field may have changed.
func (c *Codec) findUnsaved(saved []byte, now *survey) *unsaved {
	u := &unsaved{base: rootFields(saved), mine: map[string]piece{}}
	if now.doc != nil {
		u.mine = rootFields(now.doc)
	}
	if len(u.differingKeys()) == 0 {
		return nil
	}
	u.saved, _ = c.imageOf(saved)
	if u.saved != nil {
		if doc := u.saved.encodedAgain(); doc != nil {
			u.base = rootFields(doc)
		}
	}
	u.keys = u.differingKeys()
	if len(u.keys) == 0 || (u.saved != nil && differOnlyByNewIDs(u.saved, now.image(c))) {
		return nil
	}
	return u
}

// differOnlyByNewIDs reports whether the graph has only given IDs to resources that were stored
// without them. now may be nil.
func differOnlyByNewIDs(saved, now *image) bool {
	if now == nil || len(saved.unnumbered()) == 0 {
		return false
	}
	was, err := saved.Encode(nil, saved.root, nil, &Identities{Anonymous: true})
	is, _ := now.Encode(nil, now.root, nil, &Identities{Anonymous: true})
	return err == nil && bytes.Equal(was, is)
}

// fields returns the fields that differ, for a person to read.
func (u *unsaved) fields() []string {
	fields := slices.Clone(u.keys)
	if i := slices.Index(fields, objectsKey); i >= 0 {
		fields[i] = "(linked or deeply nested values)"
	}
	return fields
}

func (u *unsaved) differingKeys() []string {
	return slices.DeleteFunc(keysOf(u.base, u.mine), func(key string) bool { return key == MetaKey || u.base[key].equal(u.mine[key]) })
}

// keysOf returns the keys that either of two documents has, in the order of a document.
func keysOf(a, b map[string]piece) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

// A combination is a document with both a repair and the unsaved changes.
type combination struct {
	doc      []byte
	repair   map[int]bool // the starts of the assignments in the repaired document
	assigned map[int]bool // the same in doc
}

// combine returns the repaired document with the unsaved changes, or nil if they must be taken back.
func (c *Codec) combine(u *unsaved, repaired *image, past *graphdoc.Past) *combination {
	doc := repaired.encodedAgain()
	if doc == nil || (len(past.Assigned) > 0 && !bytes.Equal(doc, repaired.b)) { // The offsets would be wrong.
		return nil
	}
	theirs := rootFields(doc)
	x := &combination{repair: outermost(past.Assigned), assigned: map[int]bool{}}
	keys := slices.DeleteFunc(keysOf(u.mine, theirs), func(key string) bool {
		isOwn := slices.Contains(u.keys, key)
		return (!isOwn && theirs[key].doc == nil) || (isOwn && u.mine[key].doc == nil && u.base[key].equal(theirs[key]))
	})
	x.doc = codec.AppendMap(nil, len(keys))
	for _, key := range keys {
		x.doc = codec.AppendString(x.doc, key)
		base := u.base[key]
		mine := u.mine[key]
		isTable := key == objectsKey
		switch {
		case !slices.Contains(u.keys, key):
			x.addRepaired(theirs[key])
		case x.add(base, mine, theirs[key]):
		case !isTable && !c.isList(key), !x.addList(base.parts(isTable), mine.parts(isTable), theirs[key].parts(isTable)):
			return nil
		}
	}
	return x
}

// isList reports whether a field of the root is a slice or an array.
func (c *Codec) isList(key string) bool {
	k, ok := c.root.byName[key]
	return ok && (c.root.fields[k].plan.op == opSlice || c.root.fields[k].plan.op == opArray)
}

// add appends a unit as the graph or the repair has changed it. It returns false if both have.
func (x *combination) add(base, mine, theirs piece) bool {
	switch {
	case base.equal(mine):
		x.addRepaired(theirs)
	case base.equal(theirs):
		x.doc = append(x.doc, mine.bytes()...)
	default:
		return false
	}
	return true
}

func (x *combination) addRepaired(s piece) {
	for at := range x.repair {
		if s.start <= at && at < s.end {
			x.assigned[at-s.start+len(x.doc)] = true
		}
	}
	x.doc = append(x.doc, s.bytes()...)
}

// addList is like add, for the parts of a list. Neither side may have changed its length, and the
// repair may not have assigned it as a whole.
func (x *combination) addList(was, own, repaired []piece) bool {
	if was == nil || len(own) != len(was) || len(repaired) != len(was) {
		return false
	}
	for at := range x.repair {
		if repaired[0].start <= at && at < repaired[0].end {
			return false
		}
	}
	for k := range was {
		if !x.add(was[k], own[k], repaired[k]) {
			return false
		}
	}
	return true
}
