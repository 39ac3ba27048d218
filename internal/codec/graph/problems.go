package graph

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// A site is a stored field in which walk has found a type.
type site struct {
	name string       // in the form that Options.Skip uses, such as "Player.conn"
	typ  reflect.Type // the first type of another module in the field, if walk has come to one
	// If the struct belongs to another module, own names the application's field through which it
	// is reached, and entry is the type of that module at which the path enters it. Otherwise own
	// equals name, and entry is nil.
	own     string
	entry   reflect.Type
	private bool // this field, or one on the path from own, is an unexported field of another module
	forced  bool
}

func (s site) String() string {
	if s.name == s.own {
		return s.name
	}
	return fmt.Sprintf("%s, through %s,", s.name, s.own)
}

// walk visits each stored field of each struct type that a value of start's type may contain. It
// calls visit with the plan of the field's type, and then with the plans inside that type, such as
// elements, keys and pointer targets, down to the next struct. If visit returns false, walk does not
// descend into that plan. Of an optional field, it visits only the implementations that are stored.
func (c *Codec) walk(start *plan, visit func(s site, p *plan) bool) {
	structs, from := []*plan{c.root}, map[*plan]site{c.root: {}}
	var enter func(s site, p *plan, seen map[*plan]bool)
	enter = func(s site, p *plan, seen map[*plan]bool) {
		if p == nil || seen[p] {
			return
		}
		seen[p] = true
		if named := p.typ; s.typ == nil && (c.rules.other(named.PkgPath()) || (named.Kind() == reflect.Pointer && c.rules.other(named.Elem().PkgPath()))) && p.conv == nil {
			s.typ = named
		}
		if !visit(s, p) {
			return
		}
		if _, queued := from[p]; p.op == opStruct && !queued {
			structs, from[p] = append(structs, p), s
		}
		if p.conv != nil { // The application builds the plain value.
			s.entry, s.private = nil, false
		}
		iface := p
		if p.op == opOptional {
			iface = c.plans[lastPartOf(p.typ)]
		} else {
			enter(s, p.key, seen)
			enter(s, p.elem, seen)
		}
		if iface != nil && iface.op == opInterface {
			for _, ct := range c.implementations(iface) {
				if iface == p || ct.problem == "" {
					enter(s, ct.plan, seen)
				}
			}
		}
	}
	if start != c.root {
		structs = nil
		enter(site{name: start.typ.String(), own: start.typ.String()}, start, map[*plan]bool{})
	}
	for i := 0; i < len(structs); i++ {
		owner := structs[i]
		for _, f := range owner.fields {
			name := owner.name + "." + f.goName
			s := site{name: name, own: name, private: f.private, forced: f.forced}
			if outer := from[owner]; owner != c.root && c.rules.other(owner.pkg) {
				s.own, s.entry, s.private = outer.own, cmp.Or(outer.entry, outer.typ), s.private || outer.private
			}
			enter(s, f.plan, map[*plan]bool{})
		}
	}
}

// Problems returns the reasons why graphs of the Codec's type cannot be stored. Each is a sentence
// that also says how to fix the problem.
func (c *Codec) Problems() (problems []string) {
	switch t := c.root.typ; {
	case c.root.op == opInvalid && t.Kind() == reflect.Struct:
		return []string{fmt.Sprintf("%v %s", t, c.root.problem)}
	case c.root.op != opStruct || c.root.size == 0:
		return []string{fmt.Sprintf("%v is not a struct with fields of your own: use the struct type itself, or put the value into a struct", t)}
	}
	for _, name := range slices.Sorted(maps.Keys(c.external)) {
		if !isReference(c.external[name]) {
			problems = append(problems, fmt.Sprintf("External[%q] must be a pointer or a map, and not nil", name))
		}
	}
	return append(problems, c.problemsIn(c.root)...)
}

// problemsIn returns the problems of the values that a value of start's type may contain.
func (c *Codec) problemsIn(start *plan) (problems []string) {
	c.walk(start, func(s site, p *plan) bool {
		problem, descend := c.problemOf(s, p)
		if problem != "" {
			problems = append(problems, fmt.Sprintf("%s %s", s, problem))
		}
		return descend
	})
	return problems
}

// problemOf returns the problem of one plan, as the predicate of a sentence, or "". It also reports
// whether the plans inside p must be checked.
func (c *Codec) problemOf(s site, p *plan) (problem string, descend bool) {
	switch {
	case p.external, p.op == opOptional, p.op == opInterface && p.typ.NumMethod() == 0:
		return "", false // Whether the values of these can be stored shows only when they are saved.
	case p.problem == protobufProblem || (p.op == opInvalid && isProtobuf(p.typ)):
		return protobufProblem, false
	case p.op == opMap && !s.forced && c.rules.transient(p.typ.Key()) != "":
		return fmt.Sprintf("is a map with a %s as its key, so its values cannot be restored: list %q in Kind.Skip and refill it in Kind.Attach, or use a different key", c.rules.transient(p.typ.Key()), s.own), false
	case p.op == opInvalid && s.entry != nil && p.hiddenIn != "":
		return fmt.Sprintf("%s; to omit the field, list %q in Kind.Skip", hiddenFields(p.typ, p.hiddenIn, s.entry), s.own), false
	case p.op == opInvalid && s.entry != nil:
		return fmt.Sprintf("cannot be stored: %s, or list %q in Kind.Skip; it %s", convertAdvice(s.entry), s.own, p.problem), false
	case p.op == opInvalid:
		return fmt.Sprintf("%s; to omit the field, list %q in Kind.Skip", p.problem, s.own), false
	case p.op == opInterface && len(c.implementations(p)) == 0 && !c.hasExternal(p.typ):
		if s.entry != nil { // The implementations are probably unexported.
			return fmt.Sprintf("has the interface type %v, and no type that implements it is registered: %s, or list %q in Kind.Skip", p.typ, convertAdvice(s.entry), s.own), false
		}
		return fmt.Sprintf("has the interface type %v, and no type that implements it is registered: call savepoint.RegisterType for each type that it can hold, or list %q in Kind.Skip", p.typ, s.own), false
	case p.op == opPointer && p.elem.games != "":
		return fmt.Sprintf("leads to %s, which holds other games that would be stored with this one: name the value in Kind.External, or list %q in Kind.Skip and set it in Kind.Attach", p.elem.games, s.own), false
	}
	return "", true
}

// checkImplementations sets concreteType.problem for the types that optional fields may hold.
func (c *Codec) checkImplementations() {
	checked := map[*concreteType]bool{}
	for _, p := range c.plans {
		for _, f := range p.fields {
			iface := c.plans[lastPartOf(f.typ)]
			if f.plan.op != opOptional || iface == nil || iface.op != opInterface {
				continue
			}
			for _, ct := range c.implementations(iface) {
				if !checked[ct] {
					checked[ct], ct.problem = true, cmp.Or(c.problemsIn(ct.plan)...)
				}
			}
		}
	}
}

// unforce finds the fields that their tags force to be stored, but that cannot be. It reports
// whether there are any, in which case the Codec must be built again. Earlier releases skipped such
// fields, so they are a doubt and not a problem.
func (c *Codec) unforce() (found bool) {
	c.walk(c.root, func(s site, p *plan) bool {
		if !s.forced || c.rules.unforced[s.name] != "" {
			return true
		}
		problem, descend := c.problemOf(s, p)
		if problem != "" {
			problem = "it " + problem
		} else if p.op == opStruct && p != c.root {
			problem = cmp.Or(c.problemsIn(p)...)
		}
		if problem != "" {
			c.rules.unforced[s.name], found = problem, true
		}
		return descend
	})
	return found
}

// isProtobuf reports whether t is a generated protobuf message.
func isProtobuf(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.NumField() > 0 && within(t.Field(0).Type.PkgPath(), "google.golang.org/protobuf")
}

func (c *Codec) hasExternal(iface reflect.Type) bool {
	for id := range c.externals {
		if id.typ.Implements(iface) {
			return true
		}
	}
	return false
}

// gamesIn returns the name of a field of the struct p that is a slice or map of pointers to the
// root type, or "" if there is none. A struct with such a field is a server or a lobby, and must
// not be stored as part of one game.
func (c *Codec) gamesIn(p *plan) string {
	isRoot := func(p *plan) bool { return p != nil && p.op == opPointer && p.elem == c.root }
	for _, f := range p.fields {
		if (f.plan.op == opMap || f.plan.op == opSlice) && (isRoot(f.plan.key) || isRoot(f.plan.elem)) {
			return p.name + "." + f.goName
		}
		if inner := c.gamesIn(f.plan); inner != "" {
			return inner
		}
	}
	return ""
}

// Matches reports whether skip, an entry of Options.Skip, names a field that exists.
func (c *Codec) Matches(skip string) bool { return c.matched[skip] }

// FieldLike suggests a correction for skip, an entry of Options.Skip that matches no field. It
// returns the name of a field that differs from skip only in case or by a package prefix, or "" if
// there is none.
func (c *Codec) FieldLike(skip string) (like string) {
	c.walk(c.root, func(s site, _ *plan) bool {
		if strings.HasSuffix("."+strings.ToLower(skip), "."+strings.ToLower(s.name)) {
			like = s.name
		}
		return true
	})
	return like
}

// Skipped returns a sorted list of the fields that are not stored, each with the reason, such as
// "Player.conn (connection)".
func (c *Codec) Skipped() (skipped []string) {
	add := func(p *plan) {
		for _, f := range p.skipped {
			skipped = append(skipped, fmt.Sprintf("%s.%s (%s)", p.name, f.goName, f.reason))
		}
		for _, f := range p.fields {
			if f.plan.op == opOptional && !f.plan.locks {
				skipped = append(skipped, fmt.Sprintf("%s.%s (%s, unless it is registered or external)", p.name, f.goName, f.reason))
			}
		}
	}
	add(c.root)
	c.walk(c.root, func(_ site, p *plan) bool {
		if p.op == opStruct {
			add(p)
		}
		return true
	})
	slices.Sort(skipped)
	return slices.Compact(skipped)
}
