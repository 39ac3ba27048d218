package codec

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
)

// An Auditor finds the parts of a value that would not survive a round trip through the encoding.
// It covers what Problems cannot tell from the type: the results of encoding methods and IsZero,
// and the contents of interfaces.
type Auditor struct {
	plan       *auditPlan
	selfCoded  reflect.Type // one of the types with untrusted encoding methods; nil if there is none
	interfaces bool
	omissions  bool

	// registered caches whether any registered type has untrusted encoding methods. The lowest bit
	// holds the answer. The other bits hold the number of registered types when the answer was
	// computed, so that a new registration invalidates it.
	registered atomic.Int64
}

// AuditorOf returns the Auditor for values of type t, or nil if all of them survive a round trip.
func AuditorOf(t reflect.Type) *Auditor {
	p := auditPlanOf(t)
	if base := indirect(t); planOf(base).marshalMsg && !trusted(base) {
		p = &auditPlan{typ: t, selfCoded: true, whole: true}
	}
	if p == nil {
		return nil
	}
	a := &Auditor{plan: p}
	reached := map[*auditPlan]bool{}
	a.selfCoded, a.interfaces = p.reaches(reached)
	for q := range reached {
		a.omissions = a.omissions || slices.ContainsFunc(q.fields, func(f auditField) bool { return f.drops })
	}
	return a
}

// A Scope selects what an audit looks for.
type Scope uint8

// The scopes can be combined.
const (
	Methods    Scope = 1 << iota // values that their own methods do not restore
	Interfaces                   // values that lose their type inside an any
	Omissions                    // data that omitempty drops; every audit looks for it
)

// Scope returns the scopes in which an audit can find something. The Auditor may be nil.
func (a *Auditor) Scope() (s Scope) {
	if a == nil {
		return 0
	}
	if a.interfaces {
		s = Interfaces
	}
	if a.omissions {
		s |= Omissions
	}
	if a.selfCoded != nil || (a.interfaces && a.registeredSelfCoded()) {
		s |= Methods
	}
	return s
}

func (a *Auditor) registeredSelfCoded() bool {
	size := int64(registrySize())
	if known := a.registered.Load(); known>>1 == size {
		return known&1 == 1
	}
	known := size << 1
	for _, t := range RegisteredTypes() {
		if found, _ := auditPlanOf(t).reaches(map[*auditPlan]bool{}); found != nil {
			known |= 1
		}
	}
	a.registered.Store(known)
	return known&1 == 1
}

func registrySize() int {
	if table := registry.Load(); table != nil {
		return len(table.types)
	}
	return 0
}

// Encoder returns text for messages that names one encoding method that the audited type uses, such
// as "MarshalBinary of game.Deck".
func (a *Auditor) Encoder() string {
	if a.selfCoded == nil {
		return "the encoding method of a registered type"
	}
	encode, _ := methodsOf(a.selfCoded, a.plan.whole)
	return fmt.Sprintf("%s of %v", encode, indirect(a.selfCoded))
}

func methodsOf(t reflect.Type, whole bool) (encode, decode string) {
	if whole {
		return "MarshalMsg", "UnmarshalMsg"
	}
	m, _ := encodedBy(t)
	return methodNames[m].encode, methodNames[m].decode
}

// A Fault is the way in which a value fails to survive a round trip.
type Fault uint8

// The faults, from the worst to the mildest.
const (
	Undecodable Fault = iota // its methods return an error
	Lossy                    // its methods restore a different value
	Omitted                  // omitempty drops it, although it is not the zero value
	Untyped                  // in an any, a struct or a self-encoding value becomes a map or bytes
	Converted                // in an any, a number, string, slice or map becomes its document type; harmless
)

// A Finding describes one value that does not survive a round trip.
type Finding struct {
	Fault Fault
	Type  reflect.Type
	Path  string // of the value, such as ".Seats[2].Hole"; empty for the root

	Encode, Decode string // the methods, if Undecodable or Lossy
	Field          string // if Omitted, the struct type and its field
	Err            error  // if Undecodable
	Inside         string // if Lossy, the path of the difference within the value
}

// Audit examines the value that v points to, without modifying it. It returns the first finding for
// each combination of fault, type and field, except for Converted.
func (a *Auditor) Audit(v any, scope Scope) []Finding {
	w := auditing{scope: scope}
	w.walk(a.plan, reflect.ValueOf(v).Elem())
	return w.found
}

// auditing is the state of one audit.
type auditing struct {
	scope Scope
	depth int
	cycle bool // the value is too deep to be stored; Marshal and Settle report that
	found []Finding
}

func (w *auditing) add(f Finding) {
	if !slices.ContainsFunc(w.found, func(g Finding) bool { return g.Fault == f.Fault && g.Type == f.Type && g.Field == f.Field }) {
		w.found = append(w.found, f)
	}
}

// within prepends step, such as ".Name" or "[2]", to the paths of w.found[first:]. Paths are built
// as the recursion returns, so that no path is built for a value without findings.
func (w *auditing) within(first int, step string) {
	for i := first; i < len(w.found); i++ {
		w.found[i].Path = step + w.found[i].Path
	}
}

// walk examines v, which is addressable.
func (w *auditing) walk(p *auditPlan, v reflect.Value) {
	if p == nil || w.cycle {
		return
	}
	if p.selfCoded {
		w.roundTrip(p, v)
		return
	}
	w.depth++
	w.cycle = w.depth > 4*maxDepth // Pointers and interfaces count here, but not in the encoding.
	switch v.Kind() {
	case reflect.Interface:
		if !v.IsNil() {
			w.dynamic(accessible(v).Elem())
		}
	case reflect.Pointer:
		if !v.IsNil() {
			w.walk(p.elem, v.Elem())
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			n := len(w.found)
			w.walk(p.elem, v.Index(i))
			if len(w.found) > n {
				w.within(n, fmt.Sprintf("[%d]", i))
			}
		}
	case reflect.Map:
		w.entries(p, accessible(v))
	case reflect.Struct:
		for i := range p.fields {
			f, n := &p.fields[i], len(w.found)
			if x := v.Field(f.index); !f.omitEmpty || !omitted(x) {
				w.walk(f.plan, x)
			} else if f.drops && holdsData(accessible(x)) {
				w.add(Finding{Fault: Omitted, Type: x.Type(), Field: p.typ.String() + f.step})
			}
			w.within(n, f.step)
		}
	}
	w.depth--
}

// omitted reports whether the option omitempty keeps v from being encoded.
func omitted(v reflect.Value) bool {
	if v.IsZero() {
		return true
	}
	if z, ok := accessible(v).Interface().(zeroer); ok {
		return z.IsZero()
	}
	return (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0
}

// holdsData reports whether v, an omitted value, differs from the zero value that is loaded
// in its place.
func holdsData(v reflect.Value) bool {
	if k := v.Kind(); v.IsZero() || ((k == reflect.Slice || k == reflect.Map) && v.Len() == 0) {
		return false
	}
	c := comparer{documents: true}
	return v.Kind() == reflect.Pointer || !c.same(ruleOf(v.Type()), v, reflect.New(v.Type()).Elem())
}

func (w *auditing) entries(p *auditPlan, m reflect.Value) {
	if m.Len() == 0 {
		return
	}
	key, elem := reflect.New(p.typ.Key()).Elem(), reflect.New(p.typ.Elem()).Elem()
	for it := m.MapRange(); it.Next(); {
		n := len(w.found)
		key.SetIterKey(it)
		elem.SetIterValue(it)
		w.walk(p.key, key)
		w.walk(p.elem, elem)
		if len(w.found) > n {
			w.within(n, AnyKey)
		}
	}
}

// dynamic examines the value in an interface.
func (w *auditing) dynamic(v reflect.Value) {
	t := v.Type()
	if isDocumentLeaf(t) {
		return
	}
	if _, registered := NameOfType(t); !registered && !isDocumentContainer(t) {
		if fault, report := faultInAny(t); fault == Untyped {
			if report && w.scope&Interfaces != 0 {
				w.add(Finding{Fault: fault, Type: t})
			}
			return // Its methods are never asked to decode it.
		}
	}
	if p := auditPlanOf(t); p != nil {
		w.walk(p, accessible(v))
	}
}

// roundTrip encodes and decodes v, whose type has its own encoding methods. It adds a finding if
// that fails or produces a different value.
func (w *auditing) roundTrip(p *auditPlan, v reflect.Value) {
	if w.scope&Methods == 0 || (v.Kind() == reflect.Pointer && v.IsNil()) {
		return
	}
	back, err := p.roundTrip(accessible(v))
	f := Finding{Fault: Undecodable, Type: indirect(p.typ), Err: err}
	if err == nil {
		c := comparer{documents: true}
		if c.same(ruleOf(p.typ), v, back) {
			return
		}
		f.Fault, f.Inside = Lossy, joinReversed(c.path)
	}
	f.Encode, f.Decode = methodsOf(p.typ, p.whole)
	w.add(f)
}

func (p *auditPlan) roundTrip(v reflect.Value) (back reflect.Value, err error) {
	var from, to reflect.Value
	if p.whole {
		from, to = v.Addr(), reflect.New(p.typ)
		back = to.Elem()
		if p.typ.Kind() == reflect.Pointer {
			from, to = v, reflect.New(p.typ.Elem())
			back = accessible(to)
		}
	} else { // As a field, where MarshalMsg is not used.
		from = reflect.New(p.holder)
		from.Elem().Field(0).Set(v)
		to, back = from, from.Elem().Field(0) // Unmarshal clears it first.
	}
	b, err := Marshal(from.Interface())
	if err == nil {
		err = Unmarshal(b, to.Interface())
	}
	return back, methodError(err)
}

// methodError unwraps err until its text no longer mentions holderField. The holder struct exists
// only for the audit, so it should not appear in a message.
func methodError(err error) error {
	for err != nil && strings.Contains(err.Error(), holderField) {
		wrapper, ok := err.(interface{ Unwrap() error })
		if !ok || wrapper.Unwrap() == nil {
			break
		}
		err = wrapper.Unwrap()
	}
	return err
}
