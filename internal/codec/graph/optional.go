package graph

import (
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
)

// This file stores optional fields. The type of such a field suggests that it is not state, but
// some of its values are: the interface of a connection may hold a registered bot, and a pointer to
// a lock may be shared. A field that holds no state at all is stored as nil, and is then treated
// like a skipped field. In a slice or map that holds both, the other values become nil, or are
// omitted.

// mayHoldState reports whether a field of the transient type t is optional instead of skipped.
func (r rules) mayHoldState(t reflect.Type) bool {
	for t := range partsOf(t) {
		if r.badKeys[t] {
			return false
		}
		if isSynchronizing(t) || slices.ContainsFunc(r.named, func(named reflect.Type) bool {
			return named == t || (t.Kind() == reflect.Interface && named.Implements(t))
		}) {
			return true
		}
	}
	return false
}

// rejectKeys finds the maps in optional fields whose keys may be impossible to store, such as a
// lock for each connection. It reports whether there are any, in which case the Codec must be built
// again, to skip those fields.
func (c *Codec) rejectKeys() (found bool) {
	for _, p := range c.plans {
		for _, f := range p.fields {
			if f.plan.op != opOptional {
				continue
			}
			for t := range partsOf(f.typ) {
				if t.Kind() != reflect.Map || isSet(t) || c.plans[t] == nil || c.plans[t].op != opMap {
					continue
				}
				if key := c.plans[t].key; c.rules.transient(t.Key()) != "" || key.typ == anyType || len(c.problemsIn(key)) > 0 {
					c.rules.badKeys[t], found = true, true
				}
			}
		}
	}
	return found
}

// planOptional returns the plan of an optional field.
func (c *Codec) planOptional(t reflect.Type, where string) *plan {
	p := &plan{op: opOptional, typ: t, size: t.Size(), elem: c.plan(t, where)}
	last := lastPartOf(t)
	p.locks, p.once = isSynchronizing(last), last == onceType
	p.filtered = !isLock(last) && !p.once
	return p
}

// stored returns the plan by which the value of a field with the plan p is written.
func (p *plan) stored() *plan {
	if p.op == opOptional {
		return p.elem
	}
	return p
}

// stateAt returns the address of what is stored of the optional field at a, which is the nil
// address if it holds no state.
func (e *encoder) stateAt(p *plan, a address) address {
	if !p.filtered && !e.ids.Anonymous {
		return a
	}
	key := standInKey{a, p, convertedSlot}
	if s, ok := e.standIns[key]; ok {
		return s.at
	}
	if !p.filtered { // A load allocates what is nil, which must not count as a difference.
		if k := p.typ.Kind(); (k != reflect.Pointer && k != reflect.Map) || !at[address](a).isNil() {
			return a
		}
		s := standIn{at: allocate(p), slot: a}
		revive(p.typ, s.at)
		e.standIns[key] = s
		return s.at
	}
	switch state, found, changed := e.stateIn(p.elem, a.value(p.typ)); {
	case !found:
		return address{}
	case changed:
		s := standIn{at: allocate(p), slot: a}
		s.at.value(p.typ).Set(state)
		e.standIns[key] = s
		return s.at
	}
	return a
}

// stateIn returns v without the values that are not state, and reports whether any state is left.
// If changed is false, the result is v itself.
func (c *Codec) stateIn(p *plan, v reflect.Value) (state reflect.Value, found, changed bool) {
	none := reflect.Zero(p.typ)
	switch {
	case p.op == opStruct && p.locks:
		return v, true, false
	case p.op != opArray && v.IsZero():
		return v, false, false
	case isReference(v) && c.externalName(p.typ, addressOf(v)) != "":
		return v, true, false
	}
	switch p.op {
	case opInterface:
		if c.isState(v.Elem()) {
			return v, true, false
		}
		if lock := embeddedLock(v.Elem()); p.typ == lockerType && lock.IsValid() {
			return lock, true, true
		}
	case opPointer:
		if p.elem.typ == condType {
			if _, found, _ := c.stateIn(c.plans[lockerType], v.Elem().FieldByName("L")); found {
				return v, true, false
			}
			break
		}
		target, found, changed := c.stateIn(p.elem, v.Elem())
		if found && changed {
			v = reflect.New(p.elem.typ)
			v.Elem().Set(target)
		}
		if found {
			return v, true, changed
		}
	case opSlice, opArray:
		return c.stateInElements(p, v)
	case opMap:
		return c.stateInEntries(p, v)
	}
	return none, false, true
}

// isState reports whether v, the value in the interface of an optional field, is stored.
func (c *Codec) isState(v reflect.Value) bool {
	if isReference(v) && c.externalName(v.Type(), addressOf(v)) != "" {
		return true
	}
	ct := c.concrete[v.Type()]
	// A registered type that cannot be stored fails the save, instead of coming back as nil.
	return ct != nil && (ct.problem != "" || !ct.builtin || ct.plan.locks)
}

func (c *Codec) stateInElements(p *plan, v reflect.Value) (state reflect.Value, found, changed bool) {
	state = v
	for i := range v.Len() {
		element, has, differs := c.stateIn(p.elem, v.Index(i))
		if differs && !changed { // Copy only now, because the elements may be conditions in use.
			state, changed = shallowCopy(v), true
		}
		found = found || has
		if differs {
			state.Index(i).Set(element)
		}
	}
	// A slice of conditions that are created on first use keeps its length.
	return state, found || (p.locks && !changed), changed
}

// shallowCopy returns a copy of a slice or array.
func shallowCopy(v reflect.Value) reflect.Value {
	c := reflect.New(v.Type()).Elem()
	if v.Kind() == reflect.Slice {
		c = reflect.MakeSlice(v.Type(), v.Len(), v.Len())
	}
	reflect.Copy(c, v)
	return c
}

func (c *Codec) stateInEntries(p *plan, v reflect.Value) (state reflect.Value, found, changed bool) {
	state = reflect.MakeMap(p.typ)
	for key, value := range v.Seq2() {
		part, plan := &value, p.elem
		if isSet(p.typ) {
			part, plan = &key, p.key
		}
		kept, has, differs := c.stateIn(plan, *part)
		if has || !differs {
			*part = kept
			state.SetMapIndex(key, value)
		}
		found, changed = found || has, changed || differs
	}
	if !changed {
		state = v
	}
	return state, found, changed
}

// optional decodes the optional field at a.
func (d *decoder) optional(p *plan, a address, i int) int {
	switch {
	case d.b[i] == codec.Nil:
		if p.once {
			a.value(p.typ).SetZero()
		}
		d.reset(p, a)
		return i + 1
	case p.locks && !p.once:
		return d.lockField(p, a, i)
	}
	d.keepOthers(p, a, true)
	return d.value(p.elem, a, i)
}

// resetOptional is reset for an optional field. What is not state stays, like a skipped field.
func (d *decoder) resetOptional(p *plan, a address) {
	if v := a.value(p.typ); !p.locks {
		if _, found, _ := d.stateIn(p.elem, v); found {
			d.keepOthers(p, a, false)
			v.SetZero()
		}
	}
	revive(p.typ, a)
}

// A mixedField is an optional field that holds several values.
type mixedField struct {
	at   address
	plan *plan
}

// keepOthers is called before Restore overwrites the optional field at a. The elements and entries
// in it that are not state return afterwards, where the document has left their places empty.
// stored means that the document has a value for the field, which determines its length.
func (d *decoder) keepOthers(p *plan, a address, stored bool) {
	op := p.elem.op
	key := mixedField{a, p}
	v := a.value(p.typ)
	if d.update == nil || p.locks || (op != opSlice && op != opArray && op != opMap) {
		return
	}
	if d.mixed[key] || v.IsZero() { // A later pass finds what an earlier one has decoded.
		return
	}
	old := reflect.New(p.typ).Elem()
	old.Set(v)
	d.mixed[key] = true
	isOther := func(p *plan, v reflect.Value) bool {
		_, found, changed := d.stateIn(p, v)
		return changed && !found
	}
	d.returns = append(d.returns, func() {
		if op == opMap {
			for k, x := range old.Seq2() {
				if !v.MapIndex(k).IsValid() && ((isSet(p.typ) && isOther(p.elem.key, k)) || (!isSet(p.typ) && isOther(p.elem.elem, x))) {
					v.SetMapIndex(k, x)
				}
			}
			return
		}
		for i := range old.Len() {
			if !isOther(p.elem.elem, old.Index(i)) {
				continue
			}
			if !stored && v.Len() == 0 {
				v.Set(reflect.MakeSlice(p.typ, old.Len(), old.Len()))
			}
			if i < v.Len() && v.Index(i).IsZero() {
				v.Index(i).Set(old.Index(i))
			}
		}
	})
}
