package history

import (
	"errors"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// These comparisons ignore the differences between a replay and a stored state that no rule has
// caused.

// sameWithout reports whether a and b, each a *State[S], are equal once blank has cleared some
// values.
func sameWithout(k *core.Kind, blank func([]byte) ([]byte, error), a, b any) bool {
	x, errX := blank(k.EncodeOrNil(a))
	y, errY := blank(k.EncodeOrNil(b))
	return errX == nil && errY == nil && len(compare.Documents(x, y)) == 0
}

// sameInStoredFields reports whether replayed equals decoded, the state in payload, except in
// fields that payload lacks. Both are a *State[S].
func sameInStoredFields(k *core.Kind, payload []byte, decoded, replayed any) bool {
	stored, errStored := codec.Document(payload)
	full, errFull := codec.Document(k.EncodeOrNil(decoded))
	other, errOther := codec.Document(k.EncodeOrNil(replayed))
	return errors.Join(errStored, errFull, errOther) == nil && DropLacked(stored, full, other) && codec.Equal(full, other)
}

// SameAsImported reports whether replayed equals the recorded state that r has just taken from e,
// except in fields that were added since. It is for imported states, whose shape is unknown.
func SameAsImported(k *core.Kind, r *core.Replay, e *record.Envelope, replayed any) bool {
	return e.RecordedShape == 0 && sameInStoredFields(k, r.Recorded(), r.State, replayed)
}

// DropLacked removes the fields that stored lacks from the documents full and other, and reports
// whether there were any. full is stored after it was decoded and encoded again, so it has gained
// only the fields of structs, and no entries of maps.
func DropLacked(stored, full, other any) (dropped bool) {
	switch full := full.(type) {
	case map[string]any:
		stored, isMap := stored.(map[string]any)
		other, _ := other.(map[string]any)
		onlyAdds := isMap // Otherwise a field that seems to be lacking may have been renamed.
		for name := range stored {
			_, kept := full[name]
			onlyAdds = onlyAdds && kept
		}
		for name, value := range full {
			if was, has := stored[name]; has {
				dropped = DropLacked(was, value, other[name]) || dropped
			} else if onlyAdds {
				delete(full, name)
				delete(other, name)
				dropped = true
			}
		}
	case []any:
		stored, _ := stored.([]any)
		other, _ := other.([]any)
		for i := range min(len(stored), len(full)) {
			var element any
			if i < len(other) {
				element = other[i]
			}
			dropped = DropLacked(stored[i], full[i], element) || dropped
		}
	}
	return dropped
}
