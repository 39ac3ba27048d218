package graph

import "reflect"

// Integers is like codec.Integers for the graphs that c writes.
func (c *Codec) Integers() map[reflect.Type][]string {
	found := map[reflect.Type][]string{}
	seen := map[*plan]bool{}
	var visit func(p *plan, path string)
	visit = func(p *plan, path string) {
		p = p.written()
		switch {
		case p == nil || seen[p]:
			return
		case p.op == opInt || p.op == opUint:
			found[p.typ] = append(found[p.typ], path)
			return
		}
		seen[p] = true
		switch p.op {
		case opStruct:
			for _, f := range p.fields {
				visit(f.plan, p.name+"."+f.name)
			}
		case opInterface:
			for _, ct := range c.implementations(p) {
				visit(ct.plan, "("+ct.name+")")
			}
		default:
			visit(p.key, path+"[key]")
			visit(p.elem, path)
			delete(seen, p)
		}
	}
	visit(c.root, "")
	return found
}
