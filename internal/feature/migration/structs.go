package migration

import (
	"reflect"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// Structs converts documents by way of two Go types. It implements StructMigration.
type Structs struct {
	before, after string // the shapes of the types
}

// NewStructs returns the Structs for a migration from the type before to the type after.
func NewStructs(before, after reflect.Type) Structs {
	return Structs{kindnote.ShapeOf(before), kindnote.ShapeOf(after)}
}

// Convert decodes doc into the value that old points to, calls change, and returns the result of
// change as a document.
func (s Structs) Convert(doc map[string]any, old any, change func() (any, error)) (map[string]any, error) {
	b, err := core.EncodeDoc(doc, s.before)
	if err != nil {
		return nil, err
	}
	if err := codec.Unmarshal(b, old); err != nil {
		return nil, err
	}
	changed, err := change()
	if err != nil {
		return nil, err
	}
	if b, err = codec.Marshal(changed); err != nil {
		return nil, err
	}
	return core.DecodeDoc(b, s.after)
}
