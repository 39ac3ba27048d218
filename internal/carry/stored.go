package carry

import (
	"context"
	"reflect"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/record"
)

// Stored is the stored form of the current value in a loop over DB.States or DB.Events. It
// preserves details that a document loses, such as the order of fields.
type Stored struct {
	State  []byte          // the encoded state, in the latest version of the kind
	Typed  any             // the same state as a borrowed *S; nil if the kind is not registered
	Record record.Envelope // as it was stored

	// Copy returns the state as a new value of Type, which is *S, or the *T of a kind of package
	// keep. Both are nil if the kind is not registered.
	Copy func() (any, error)
	Type reflect.Type
}

type storedKey struct{}

// With returns a context that makes a loop over DB.States or DB.Events fill in *s before each
// iteration.
func With(ctx context.Context, s *Stored) context.Context {
	return context.WithValue(ctx, storedKey{}, s)
}

// Asked returns the Stored that was passed to With, or nil if there is none.
func Asked(ctx context.Context) *Stored {
	s, _ := ctx.Value(storedKey{}).(*Stored)
	return s
}

// The root package sets these functions. db is a *savepoint.DB.
var (
	// Head returns a machine's savepoint.Head and the seq after which its log begins. The head is
	// zero if the machine does not exist.
	Head func(ctx context.Context, db any, kind, id string) (head any, base uint64, err error)
	// DurableHead is like Head, but suits frequent callers: it neither takes the machine's lock nor
	// waits for its writes.
	DurableHead func(ctx context.Context, db any, kind, id string) (head any, base uint64, err error)
	// Engine returns a decrypted view of the database's engine, for code that copies machines in
	// their stored form.
	Engine func(db any) engine.Engine
	// Store returns the *savepoint.Store[S] of a kind, or nil if the kind is not registered.
	Store func(db any, kind string) any
)

// View returns the kind of a *view.View and a function that applies it. Package view sets it.
var View func(v any) (kind string, see See)

// See returns the part of a machine's encoded state that a viewer is allowed to see.
type See func(id string, encoded []byte, viewer string) (any, error)

// Errors lists the root package's errors that a client of the admin socket can distinguish. Their
// order is part of the protocol.
var Errors []error
