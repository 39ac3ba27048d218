package codec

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
