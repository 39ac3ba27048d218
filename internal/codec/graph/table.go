package graph

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A table holds copies of the keys and values of a Go map. Unlike the map's own entries, the copies
// have addresses and can be sorted. It is unrelated to the table of objects.
type table struct {
	keys, values address // arrays
	order        []entry
}

// An entry holds the index of one key and value in a table, and the sort key for them.
type entry struct {
	index  int
	number uint64 // an integer key, or the first 8 bytes of text for a fast comparison
	text   string
}

// tableOf returns the sorted table of a map node, and creates it if necessary.
func (e *encoder) tableOf(n *node) *table {
	p := n.via
	if n.table == nil {
		e.copyEntries(n)
	} else {
		e.count(2*len(n.table.order), n.home)
		if !p.key.refs {
			return n.table
		}
	}
	// Keys that contain pointers are sorted by the IDs of their targets. The first sort orders the
	// targets that have no ID by their contents, and the second assigns IDs in that order.
	e.sort(n, false)
	if p.key.refs {
		e.sort(n, true)
	}
	return n.table
}

func (e *encoder) copyEntries(n *node) {
	p := n.via
	var m reflect.Value
	if p.op == opSyncMap {
		all := map[any]any{}
		at[sync.Map](n.at).Range(func(k, v any) bool { all[k] = v; return true })
		m = reflect.ValueOf(all)
	} else {
		m = n.home.value(p.typ)
	}
	size := m.Len()
	e.count(2*size, n.home)
	keys, values := reflect.MakeSlice(p.key.sliceType, size, size), reflect.MakeSlice(p.elem.sliceType, size, size)
	t := &table{addressOf(keys), addressOf(values), make([]entry, size)}
	var iter reflect.MapIter
	iter.Reset(m)
	for i := range size {
		if !iter.Next() {
			e.fail(n.home, errors.New("changed during the save: hold the game's lock while you save it"))
		}
		keys.Index(i).SetIterKey(&iter)
		values.Index(i).SetIterValue(&iter)
		t.order[i].index = i
	}
	n.table = t
}

func (e *encoder) sort(n *node, assignIDs bool) {
	t, p := n.table, n.via
	for i := range t.order {
		en := &t.order[i]
		switch key := t.keys.element(p.key, en.index); {
		case p.key.op == opInt:
			en.number = uint64(loadInt(key, p.key.size)) ^ 1<<63
			continue
		case p.key.op == opUint:
			en.number = loadUint(key, p.key.size)
			continue
		case p.key.op == opString:
			en.text = escape(*at[string](key))
		case p.plainKeys():
			b, err := p.key.leaf.AppendText(e.scratch[:0], key.pointer(p.key.typ))
			if err != nil {
				e.failLeaf(n.home, p.key, err)
			}
			text, _, _ := codec.ReadString(b, 0)
			en.text, e.scratch = escape(string(text)), b
		default:
			e.scratch = e.appendOrder(e.scratch[:0], p.key, key, assignIDs, true)
			en.text = string(e.scratch)
		}
		en.number = 0
		for j := range min(len(en.text), 8) {
			en.number |= uint64(en.text[j]) << (56 - 8*j)
		}
	}
	slices.SortFunc(t.order, func(a, b entry) int {
		if a.number != b.number {
			return cmp.Compare(a.number, b.number)
		}
		return strings.Compare(a.text, b.text)
	})
	if exact := p.key.op == opInt || p.key.op == opUint || p.key.op == opString; !exact && (!p.key.refs || assignIDs || e.assuming) {
		for i := 1; i < len(t.order); i++ {
			if t.order[i-1].text == t.order[i].text {
				e.fail(n.home, fmt.Errorf("has two keys with the same encoding, so one would be lost: keys of type %v must differ in their stored parts, not only in skipped fields", p.key.typ))
			}
		}
	}
}

// escape returns the stored form of a map key. A leading "$" is doubled, to distinguish the key
// from special keys such as "$ref".
func escape(key string) string {
	if strings.HasPrefix(key, "$") {
		return "$" + key
	}
	return key
}

func unescape(key []byte) []byte {
	if bytes.HasPrefix(key, []byte("$$")) {
		return key[1:]
	}
	return key
}

// appendOrder appends the bytes by which the map key at a is sorted. If follow is false, it ignores
// the pointers and interfaces in the key. If assignIDs is true, pointer targets that have no ID are
// given one.
func (e *encoder) appendOrder(b []byte, p *plan, a address, assignIDs, follow bool) []byte {
	switch p.op {
	case opStruct:
		for i := range p.fields {
			b = e.appendOrder(b, p.fields[i].plan, a.add(p.fields[i].offset), assignIDs, follow)
		}
	case opArray:
		for i := range p.len {
			b = e.appendOrder(b, p.elem, a.element(p.elem, i), assignIDs, follow)
		}
	case opInterface:
		v, ct := e.concreteOf(p, a)
		if !follow || !v.IsValid() {
			return append(b, 0)
		}
		if inner, ok := e.boxOf(p, a); ok {
			return e.appendOrder(append(b, ct.name...), inner.plan, inner.at, assignIDs, follow)
		}
		return e.value(b, p, a, 0)
	case opPointer:
		if follow {
			return e.appendPointerOrder(b, p, a, assignIDs)
		}
	case opConverted:
		return e.appendPlainOrder(b, p.elem, e.convertValue(p, a), assignIDs, follow)
	case opSlice: // A key has none, but its stand-in may.
		if s := at[sliceHeader](a); e.ordering > 0 {
			b = codec.AppendArray(b, s.len)
			for i := range s.len {
				b = e.appendPlainOrder(b, p.elem, s.data.element(p.elem, i), assignIDs, follow)
			}
		}
	case opMap, opSyncMap, opInvalid, opOptional:
	default:
		return e.value(b, p, a, 0)
	}
	return b
}

// appendPlainOrder is appendOrder for a stand-in, or for a part of one. It ignores what is nested
// deeply, because a slice may contain itself.
func (e *encoder) appendPlainOrder(b []byte, p *plan, a address, assignIDs, follow bool) []byte {
	e.ordering++
	if e.ordering <= 4 {
		b = e.appendOrder(b, p, a, assignIDs, follow)
	}
	e.ordering--
	return b
}

func (e *encoder) appendPointerOrder(b []byte, p *plan, a address, assignIDs bool) []byte {
	k, target, ok := e.keyOf(p, a)
	if !ok {
		return codec.AppendString(append(b, 0), e.externalName(p.typ, target))
	}
	if k.len == convertedSlot { // It has no identity, so an ID would not last.
		return e.appendPlainOrder(append(b, 3), p.elem, target, assignIDs, true)
	}
	n := e.nodes.get(k)
	n.at = target
	owner := cmp.Or(n.within, n)
	if assignIDs {
		e.assignID(owner)
	}
	if owner.id == 0 && owner != e.root {
		if e.assuming {
			panic(abandoned{})
		}
		if k.isConverted() {
			return e.appendPlainOrder(append(b, 2), p.elem, target, false, false)
		}
		return e.appendOrder(append(b, 2), p.elem, target, false, false)
	}
	return codec.AppendUint(codec.AppendUint(append(b, 1), uint64(owner.id)), uint64(n.start-owner.start))
}
