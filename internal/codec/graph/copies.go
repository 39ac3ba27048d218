package graph

import (
	"iter"
	"reflect"
	"slices"
)

// CopiedExternals returns the sorted names of the external values of which the documents of an
// earlier Codec may contain copies, because that Codec stored their type but lacked the name.
// previous is its result of Shape. Names in Options.Without are omitted.
//
// A pointer to a value without a lock, whose type already had named values, may be a new entry of a
// catalog. It counts only if one of docs has a value that resembles it. docs is not read otherwise.
func (c *Codec) CopiedExternals(previous string, docs iter.Seq[[]byte]) (names []string, err error) {
	cmp := comparison{Codec: c, lacked: map[*field]string{}, had: map[*field]bool{}}
	if err := cmp.compareShape(previous); err != nil {
		return nil, err
	}
	catalogs := map[reflect.Type]bool{}
	for _, name := range cmp.old.External {
		if v := c.external[name]; isReference(v) {
			p := c.plans[v.Type()]
			catalogs[v.Type()] = p != nil && p.op == opPointer && !p.elem.guarded()
		}
	}
	var entries []string
	for name, v := range c.external {
		_, had := slices.BinarySearch(cmp.old.External, name)
		switch {
		case had || c.listed[name] || !isReference(v) || !cmp.met[v.Type()]:
		case catalogs[v.Type()]:
			entries = append(entries, name)
		default:
			names = append(names, name)
		}
	}
	names = append(names, c.resembled(entries, docs)...)
	slices.Sort(names)
	return names, nil
}

// resembled returns those of the named external pointers whose target resembles a value that one of
// docs contains. It ignores a document that cannot be decoded.
func (c *Codec) resembled(names []string, docs iter.Seq[[]byte]) (found []string) {
	if len(names) == 0 {
		return nil
	}
	wanted := map[*plan][]string{}
	for _, name := range names {
		p := c.plans[c.external[name].Type()].elem
		wanted[p] = append(wanted[p], name)
	}
	for doc := range docs {
		im, err := c.imageOf(doc)
		if err != nil {
			continue
		}
		for _, o := range im.filled {
			if o.len != pointerNode || len(wanted[o.plan]) == 0 {
				continue
			}
			wanted[o.plan] = slices.DeleteFunc(wanted[o.plan], func(name string) bool {
				if !resembles(o.plan, addressOf(c.external[name]), o.at) {
					return false
				}
				found = append(found, name)
				return true
			})
		}
		if len(found) == len(names) {
			break
		}
	}
	return found
}

// resembles reports whether the value at b may be a copy of the one at a: it has the same names
// (see names.go) or, if a has none, the same numbers and strings. It follows no references, because
// what they lead to may be in use.
func resembles(p *plan, a, b address) bool {
	if p.op != opStruct {
		return !p.isScalar() || a.value(p.typ).Equal(b.value(p.typ))
	}
	isName := func(f field) bool {
		return f.names && f.plan.isScalar() && !a.add(f.offset).value(f.plan.typ).IsZero()
	}
	named := slices.ContainsFunc(p.fields, isName)
	return !slices.ContainsFunc(p.fields, func(f field) bool {
		return (!named || isName(f)) && !resembles(f.plan, a.add(f.offset), b.add(f.offset))
	})
}

func (p *plan) isScalar() bool {
	return p.op == opBool || p.op == opInt || p.op == opUint || p.op == opFloat || p.op == opString
}

// guarded reports whether p is a struct with a lock, so that it is meant to change.
func (p *plan) guarded() bool {
	return slices.ContainsFunc(slices.Concat(p.fields, p.skipped), func(f field) bool { return isSynchronizing(lastPartOf(f.typ)) })
}
