package codec

// Narrow converts b, an encoded value of the shape now, to what a type of the shape old would have
// encoded: it omits the fields that old lacks, and gives renamed fields their former names. All
// other differences between the shapes are ignored, so the result need not fit old.
func Narrow(b []byte, now, old string) ([]byte, error) {
	from, err := parseShape(now)
	if err != nil {
		return nil, err
	}
	to, err := parseShape(old)
	if err != nil {
		return nil, err
	}
	doc, err := Document(b)
	if err != nil {
		return nil, err
	}
	return Marshal(narrow(doc, from, to))
}

// narrow implements Narrow for a document, which it may modify.
func narrow(doc any, now, old *shape) any {
	for now.kind == '*' {
		now = now.elem
	}
	for old.kind == '*' {
		old = old.elem
	}
	containers := now.elem != nil && old.elem != nil
	switch v := doc.(type) {
	case []any:
		if now.kind == '(' && old.kind == '(' && len(v) == len(now.fields) {
			v = v[:min(len(v), len(old.fields))]
			for i := range v {
				v[i] = narrow(v[i], now.fields[i].shape, old.fields[i].shape)
			}
		} else if containers {
			for i := range v {
				v[i] = narrow(v[i], now.elem, old.elem)
			}
		}
		return v
	case map[string]any:
		switch name, _ := v[TypeKey].(string); {
		case now.kind == '{' && old.kind == '{':
			return narrowStruct(v, now, old)
		case now.variant(name) != nil && old.variant(name) != nil:
			v[ValueKey] = narrow(v[ValueKey], now.variant(name), old.variant(name))
		case containers:
			narrowMap(v, now.elem, old.elem)
		}
	case map[int64]any:
		if containers {
			narrowMap(v, now.elem, old.elem)
		}
	case map[uint64]any:
		if containers {
			narrowMap(v, now.elem, old.elem)
		}
	}
	return doc
}

func narrowStruct(fields map[string]any, now, old *shape) map[string]any {
	kept := make(map[string]any, len(old.fields))
	for _, was := range old.fields {
		if f := now.field(was.name); f != nil {
			if v, ok := fields[f.name]; ok {
				kept[was.name] = narrow(v, f.shape, was.shape)
			}
		}
	}
	return kept
}

func narrowMap[K comparable](m map[K]any, now, old *shape) {
	for k, v := range m {
		m[k] = narrow(v, now, old)
	}
}
