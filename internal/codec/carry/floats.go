package carry

import "github.com/liap-tui/savepoint/internal/codec"

// BlankFloats is like Blank, but sets the floating-point values to zero.
func BlankFloats(b []byte) ([]byte, error) {
	doc, err := codec.Document(b)
	if err != nil {
		return nil, err
	}
	var visit func(any) any
	visit = func(v any) any {
		switch v.(type) {
		case float32, float64:
			return 0.0
		}
		return mapValues(v, visit)
	}
	return appendSorted(nil, visit(doc))
}
