package graph

import (
	"maps"
	"reflect"
	"slices"
)

// CopiedExternals returns the sorted names of the external values of which the documents of an
// earlier Codec may contain copies, because that Codec stored their type but lacked the name.
// previous is its result of Shape. Names in Options.Without are omitted. So is a new entry of a
// catalog: a pointer to a value without a lock, whose type already had named values.
func (c *Codec) CopiedExternals(previous string) (names []string, err error) {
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
	for _, name := range slices.Sorted(maps.Keys(c.external)) {
		v := c.external[name]
		_, had := slices.BinarySearch(cmp.old.External, name)
		if !had && !c.listed[name] && isReference(v) && cmp.met[v.Type()] && !catalogs[v.Type()] {
			names = append(names, name)
		}
	}
	return names, nil
}

// guarded reports whether p is a struct with a lock, so that it is meant to change.
func (p *plan) guarded() bool {
	return slices.ContainsFunc(slices.Concat(p.fields, p.skipped), func(f field) bool { return isSynchronizing(lastPartOf(f.typ)) })
}
