package codec

// AsStored returns values as they come back from storage, in which a struct of an unregistered
// type is a map. It is for values that are only logged, so that their types do not matter. If they
// cannot be stored, it returns them unchanged, and the write reports why.
func AsStored(values []any) []any {
	var stored []any
	b, err := Marshal(&values)
	if err != nil || Unmarshal(b, &stored) != nil {
		return values
	}
	return stored
}
