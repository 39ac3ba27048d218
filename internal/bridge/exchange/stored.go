package exchange

import (
	"context"
	"reflect"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Stored is the stored form of the current value in a loop over DB.States or DB.Events. It
// preserves details that a document loses, such as the order of fields.
type Stored struct {
	State  []byte          // the encoded state, in the latest version of the kind
	Typed  any             // the same state as a borrowed *S; nil if the kind is not registered
	Record record.Envelope // as it was stored

	// Copy returns a new copy of the state, whose type is Type. Type is *S for the state type S.
	// For a kind of package keep, it is a pointer to the struct that the application saves. Copy
	// and Type are nil if the kind is not registered.
	Copy func() (any, error)
	Type reflect.Type
}

type storedKey struct{}

// WithStored returns a context that makes a loop over DB.States or DB.Events fill in *s before each
// iteration. It is not a parameter of a method of bridge.DB, because the public types Point, EventRange,
// State and AnyRecord would then all have to cross as any.
func WithStored(ctx context.Context, s *Stored) context.Context {
	return context.WithValue(ctx, storedKey{}, s)
}

// StoredOf returns the Stored that was passed to WithStored, or nil if there is none.
func StoredOf(ctx context.Context) *Stored {
	s, _ := ctx.Value(storedKey{}).(*Stored)
	return s
}
