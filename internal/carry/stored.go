package carry

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/record"
)

// Stored is what a database has of the value that a loop over DB.States or DB.Events is at. A document tells less: not the order of fields, for example.
type Stored struct {
	State  []byte          // encoded, as the newest version of the kind has it
	Typed  any             // the same as a *S, which is lent; nil if the kind is not registered
	Record record.Envelope // as it was stored
}

type storedKey struct{}

// With returns a context for such a loop, which then sets *s before its body runs.
func With(ctx context.Context, s *Stored) context.Context {
	return context.WithValue(ctx, storedKey{}, s)
}

// Asked returns what With was given, nil if nobody asks.
func Asked(ctx context.Context) *Stored {
	s, _ := ctx.Value(storedKey{}).(*Stored)
	return s
}

// The functions take a *savepoint.DB. The root package sets them.
var (
	// Head returns the savepoint.Head of a machine, the zero one if there is none, and after which record its log begins.
	Head func(ctx context.Context, db any, kind, id string) (head any, base uint64, err error)
	// DurableHead is Head for who asks often: it does not take the machine's lock, nor wait for its writes.
	DurableHead func(ctx context.Context, db any, kind, id string) (head any, base uint64, err error)
	// Engine returns where the machines are, decrypted, for what copies them as they are stored.
	Engine func(db any) engine.Engine
	// Store returns the *savepoint.Store[S] of a kind, nil if it is not registered.
	Store func(db any, kind string) any
)

// View returns the kind of a *view.View and a function that applies it. Package view sets it.
var View func(v any) (kind string, see See)

// See returns what a viewer may see of an encoded state of a machine.
type See func(id string, encoded []byte, viewer string) (any, error)

// Errors are the errors of the root package that a client of the admin socket can tell apart. Their order is part of the protocol.
var Errors []error
