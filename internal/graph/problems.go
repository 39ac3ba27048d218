package graph

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// walk visits each stored field of each struct type that a graph may contain. It calls visit with
// the plan of the field's type, and then with the plans inside that type, such as elements, keys
// and pointer targets, down to the next struct. If visit returns false, walk does not descend into
// that plan.
//
// name is the field's name in the form that Options.Skip uses, such as "Player.conn". own equals
// name, unless the struct belongs to another module. In that case own names the application's field
// through which the struct is reached.
func (c *Codec) walk(visit func(name, own string, p *plan) bool) {
	structs, from := []*plan{c.root}, map[*plan]string{c.root: ""}
	for i := 0; i < len(structs); i++ {
		owner := structs[i]
		for j := range owner.fields {
			name := owner.name + "." + owner.fields[j].goName
			own, seen := name, map[*plan]bool{}
			if i > 0 && c.rules.foreign(owner.typ.PkgPath()) {
				own = from[owner]
			}
			var enter func(*plan)
			enter = func(p *plan) {
				if p == nil || seen[p] {
					return
				}
				seen[p] = true
				if !visit(name, own, p) {
					return
				}
				if _, queued := from[p]; p.op == opStruct && !queued {
					structs, from[p] = append(structs, p), own
				}
				if p.op == opInterface {
					for _, ct := range c.implementations(p) {
						enter(ct.plan)
					}
				}
				enter(p.key)
				enter(p.elem)
			}
			enter(owner.fields[j].plan)
		}
	}
}

// Problems returns the reasons why graphs of the Codec's type cannot be stored. Each is a sentence
// that also says how to fix the problem.
func (c *Codec) Problems() (problems []string) {
	report := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	switch t := c.root.typ; {
	case c.root.op == opInvalid && t.Kind() == reflect.Struct:
		return []string{fmt.Sprintf("%v %s", t, c.root.problem)}
	case c.root.op != opStruct || c.root.size == 0:
		return []string{fmt.Sprintf("%v is not a struct with fields of your own: use the struct type itself, or put the value into a struct", t)}
	}
	for _, name := range slices.Sorted(maps.Keys(c.external)) {
		if !isReference(c.external[name]) {
			report("External[%q] must be a pointer or a map, and not nil", name)
		}
	}
	c.walk(func(name, own string, p *plan) bool {
		if name != own {
			name = fmt.Sprintf("%s, through %s,", name, own)
		}
		switch {
		case p.external, p.op == opInterface && p.typ.NumMethod() == 0:
			return false // Whether the values of these can be stored shows only when they are saved.
		case p.problem == protobufProblem || p.op == opInvalid && isProtobuf(p.typ):
			report("%s %s", name, protobufProblem)
		case p.op == opMap && c.rules.transient(p.typ.Key()) != "":
			report("%s is a map with a %s as its key, so its values cannot be restored: list %q in Kind.Skip and refill it in Kind.Attach, or use a different key", name, c.rules.transient(p.typ.Key()), own)
		case p.op == opInvalid:
			report("%s %s; to omit the field, list %q in Kind.Skip", name, p.problem, own)
		case p.op == opInterface && len(c.implementations(p)) == 0 && !c.hasExternal(p.typ):
			report("%s has the interface type %v, and no type that implements it is registered: call savepoint.RegisterType for each type that it can hold, name its values in Kind.External, or list %q in Kind.Skip", name, p.typ, own)
		case p.op == opPointer && p.elem.games != "":
			report("%s leads to %s, which holds other games that would be stored with this one: name the value in Kind.External, or list %q in Kind.Skip and set it in Kind.Attach", name, p.elem.games, own)
		default:
			return true
		}
		return false
	})
	return problems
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
	c.walk(func(name, _ string, _ *plan) bool {
		if strings.HasSuffix("."+strings.ToLower(skip), "."+strings.ToLower(name)) {
			like = name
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
	}
	add(c.root)
	c.walk(func(_, _ string, p *plan) bool {
		if p.op == opStruct {
			add(p)
		}
		return true
	})
	slices.Sort(skipped)
	return slices.Compact(skipped)
}
