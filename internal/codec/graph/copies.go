package graph

import (
	"hash/maphash"
	"reflect"
	"slices"
)

// This file finds the copies of an external value that were stored before the value had a name. A
// document does not say where a value came from, so a copy is recognized by its contents.

// A contents identifies a pointer's target or a map by its type and fingerprint.
type contents struct {
	plan *plan
	sum  uint64
}

// WatchExternal makes decodings look for copies of an external value as it is now; see
// [Identities.Copies]. It must be called before the Codec is in use.
func (c *Codec) WatchExternal(name string) {
	v := c.external[name]
	p := c.plans[v.Type()]
	if p == nil || p.conv != nil || (p.op == opMap && v.Len() == 0) || (p.op != opMap && p.op != opPointer) {
		return
	}
	if c.watched == nil {
		c.watched = map[contents]string{}
	}
	c.watched[contentsAt(p, addressOf(v))] = name
}

// Copies returns the sorted names of the watched external values of which the latest decoding has
// probably produced a copy.
func (ids *Identities) Copies() []string {
	ids.mu.Lock()
	defer ids.mu.Unlock()
	return ids.copies
}

// A candidate is a decoded pointer or map that has the type of an external value.
type candidate struct {
	plan   *plan
	target address
}

// copies computes the result of Identities.Copies.
func (d *decoder) copies() (names []string) {
	counts := map[contents]int{}
	for _, c := range d.candidates {
		counts[contentsAt(c.plan, c.target)]++
	}
	for c, n := range counts {
		// A shared value is stored once, and not at all by a game that knows its name.
		name, ok := d.watched[c]
		if ok && n == 1 && !slices.Contains(d.named, name) && !(c.plan.elem.guarded() && c.plan.elem.listed) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// guarded reports whether p is a struct with a lock, so that it may be changing concurrently.
func (p *plan) guarded() bool {
	return slices.ContainsFunc(slices.Concat(p.fields, p.skipped), func(f field) bool { return isSynchronizing(lastPartOf(f.typ)) })
}

func contentsAt(p *plan, target address) contents {
	const depth = 3 // Cycles must end.
	reference := allocate(p)
	*at[address](reference) = target
	return contents{p, fingerprint(p, reference, depth)}
}

var fingerprintSeed = maphash.MakeSeed()

// fingerprint hashes the stored numbers and strings in the value at a, following references to the
// given depth. It does not read guarded structs, so those are recognized by their type alone.
func fingerprint(p *plan, a address, depth int) (sum uint64) {
	mix := func(a, b uint64) uint64 { return maphash.Comparable(fingerprintSeed, [2]uint64{a, b}) }
	if p.conv != nil || (p.op >= opSlice && depth == 0) {
		return 0
	}
	switch p.op {
	case opBool, opInt, opUint, opFloat:
		return loadUint(a, p.size)
	case opString:
		return maphash.String(fingerprintSeed, *at[string](a))
	case opStruct:
		if !p.guarded() {
			for _, f := range p.fields {
				sum = mix(sum, fingerprint(f.plan, a.add(f.offset), depth))
			}
		}
	case opArray, opSlice:
		s := sliceHeader{data: a, len: p.len}
		if p.op == opSlice {
			s, depth = *at[sliceHeader](a), depth-1
		}
		for i := range s.len {
			sum = mix(sum, fingerprint(p.elem, s.data.element(p.elem, i), depth))
		}
	case opPointer:
		if target := *at[address](a); !target.isNil() {
			return fingerprint(p.elem, target, depth-1)
		}
	case opMap:
		part := func(p *plan, v reflect.Value) uint64 {
			a := allocate(p)
			a.value(v.Type()).Set(v)
			return fingerprint(p, a, depth-1)
		}
		for k, v := range a.value(p.typ).Seq2() {
			sum += mix(part(p.key, k), part(p.elem, v))
		}
	}
	return sum
}
