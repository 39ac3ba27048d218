package graph

import (
	"cmp"
	"hash/maphash"
	"reflect"
	"slices"
)

// This file keeps Restore from giving one player another's connection.
//
// A struct behind a pointer has an ID, and takes its skipped fields along. A struct that is held by
// value, as in [2]Seat, has only a position, and Restore overwrites the stored fields there. If the
// players have changed places, the skipped fields are then those of someone else. Nothing in the
// type says which stored fields identify a player. So each encoding remembers which contents of the
// struct it has seen with each connection, and Restore keeps a connection only with such contents.
//
// That applies to a seat: a struct with personal fields that is held by value, and of which a game
// may have several. Any other struct, and any embedded one, counts as a part of the struct around
// it.
//
// A seat also keeps its connections if Restore knows that it is the same; see match.go. Only that
// applies to the structs in slices, maps and interfaces.

// maxContents is how many different contents are remembered for a connection, at least.
const maxContents = 4096

// A personal is a skipped field of a seat that may belong to its player.
type personal struct {
	offset     uintptr
	typ        reflect.Type
	optional   bool
	identifies bool // it may be or lead to a connection, or the seat has no such field
	connection bool // its type shows that it is a connection or a channel
}

// findSeats sets plan.personal for the seats.
func (c *Codec) findSeats() {
	places, byValue := map[*plan]int{}, map[*plan]bool{}
	for _, p := range c.plans {
		for _, f := range p.fields {
			if !f.embedded {
				places[f.plan]++
				byValue[f.plan] = true
			}
		}
		switch p.op {
		case opArray:
			places[p.elem] += p.len
			byValue[p.elem] = true
		case opSlice, opMap, opPointer:
			places[p.elem]++
		}
	}
	for p := range byValue {
		if p.op != opStruct || places[p] < 2 {
			continue
		}
		p.personal = personalIn(p, 0)
		if !slices.ContainsFunc(p.personal, func(f personal) bool { return f.identifies }) {
			for i := range p.personal {
				p.personal[i].identifies = true
			}
		}
		c.seats = c.seats || len(p.personal) > 0
	}
}

// personalIn returns the personal fields within a value of p's type that starts at offset.
func personalIn(p *plan, offset uintptr) (all []personal) {
	if p.op == opArray && p.resource {
		for i := range uintptr(p.len) {
			all = append(all, personalIn(p.elem, offset+i*p.elem.size)...)
		}
	}
	for _, f := range slices.Concat(p.skipped, p.fields) {
		switch f.reason {
		case "":
			all = append(all, personalIn(f.plan, offset+f.offset)...)
		case reasonLock, reasonTimer, reasonContext, reasonLogger:
		default:
			if f.typ.Size() > 0 && !isSynchronizing(lastPartOf(f.typ)) {
				connection, k := f.reason == reasonConnection || f.reason == reasonChannel, f.typ.Kind()
				refers := k == reflect.Pointer || k == reflect.Interface || k == reflect.Func || k == reflect.Chan
				all = append(all, personal{offset + f.offset, f.typ, f.plan != nil, connection || refers, connection})
			}
		}
	}
	return all
}

// A sighting is a seat that an encoding has written.
type sighting struct {
	plan     *plan
	at       address
	contents uint64 // a hash of its encoding
}

type seatAt struct {
	plan *plan
	at   address
}

var seatSeed = maphash.MakeSeed()

// A connectionID identifies the value of a personal field, without keeping the game alive.
type connectionID struct {
	memory uint64      // a hash of the field
	object weakAddress // tells a connection from a later one at the same address
}

// connections calls fn for each field of the seat that identifies a player and is set.
func (c *Codec) connections(s sighting, fn func(f personal, id connectionID)) {
	for _, f := range s.plan.personal {
		a := s.at.add(f.offset)
		v := a.value(f.typ)
		if !f.identifies || v.IsZero() || c.holdsState(f, v) {
			continue
		}
		id := connectionID{memory: maphash.Bytes(seatSeed, a.bytes(int(f.typ.Size())))}
		// Other pointers may lead to memory that Go does not manage, which cannot be held weakly.
		if object, t := referentOf(v); !object.isNil() && (f.connection || t.Kind() == reflect.Chan) {
			id.object = object.weak()
		}
		fn(f, id)
	}
}

// holdsState reports whether v, the value of an optional field, is stored after all.
func (c *Codec) holdsState(f personal, v reflect.Value) bool {
	if !f.optional {
		return false
	}
	_, found, _ := c.stateIn(c.plans[f.typ], v)
	return found
}

// A companions is the set of the contents that a connection has been seen with. It has two
// generations, so that the oldest contents can be forgotten.
type companions struct{ recent, earlier map[uint64]bool }

func (c *companions) has(contents uint64) bool {
	return c != nil && (c.recent[contents] || c.earlier[contents])
}

// rememberSeats adds the sightings of an encoding to ids, and forgets connections that are gone.
func (c *Codec) rememberSeats(ids *Identities, sightings []sighting) {
	present := map[connectionID]*companions{}
	for _, s := range sightings {
		c.connections(s, func(_ personal, id connectionID) {
			set := cmp.Or(present[id], ids.companions[id], &companions{})
			if set.recent == nil || len(set.recent) >= maxContents {
				set.recent, set.earlier = map[uint64]bool{}, set.recent
			}
			set.recent[s.contents], present[id] = true, set
		})
	}
	ids.companions = present
}

// vacateSeats clears each connection that has not been seen with what its seat now contains. If a
// seat loses all its connections, its other personal fields are cleared too. The seats in vouched
// are left alone.
func (c *Codec) vacateSeats(ids *Identities, sightings []sighting, vouched map[seatAt]bool) {
	for _, s := range sightings {
		if vouched[seatAt{s.plan, s.at}] {
			continue
		}
		vacate := func(f personal) {
			s.at.add(f.offset).value(f.typ).SetZero()
			revive(f.typ, s.at.add(f.offset))
		}
		kept, lost := false, false
		c.connections(s, func(f personal, id connectionID) {
			if ids.companions[id].has(s.contents) {
				kept = true
			} else {
				lost = true
				vacate(f)
			}
		})
		for _, f := range s.plan.personal {
			if lost && !kept && !f.identifies && !f.optional {
				vacate(f)
			}
		}
	}
}
