package codec

import "iter"

// AddFieldNames adds the field names of all structs that o describes to names.
func (o *Outline) AddFieldNames(names map[string]bool) {
	seen := map[*Outline]bool{nil: true}
	var visit func(*Outline)
	visit = func(o *Outline) {
		if seen[o] {
			return
		}
		seen[o] = true
		visit(o.elem)
		for name, field := range o.fields {
			names[name] = true
			visit(field)
		}
		for _, variant := range o.variants {
			visit(variant)
		}
	}
	visit(o)
}

// Aliases yields the name and the alias of each field in a result of [Shape] that has an alias.
func Aliases(text string) iter.Seq2[string, string] {
	p := shapeParser{text: text}
	_, _ = p.shape() // A malformed shape has only the fields before the error.
	return func(yield func(name, alias string) bool) {
		for _, s := range p.structs {
			for _, f := range s.fields {
				if f.alias != "" && !yield(f.name, f.alias) {
					return
				}
			}
		}
	}
}
