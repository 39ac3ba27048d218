package carry

import (
	"context"
	"log/slog"
	"reflect"
)

// Patched is what the root package must know about a kind of package keep, whose states are
// documents of package graph and whose events are patches.
type Patched struct {
	// Untyped means that the kind is registered without the application's types, by the command.
	// Then the other fields are zero.
	Untyped bool
	// Type is *T, for the game type T.
	Type reflect.Type
	// Game decodes a *keep.Document into a new value of Type, without calling Attach.
	Game func(document any) (any, error)
	// Shape describes the game type.
	Shape string
	// Losses compares a stored Shape with the type that reads it. That is the input of the
	// migration between two packed versions or, if they are 0, the game type.
	Losses func(stored string, from, to uint64) ([]Loss, error)
	// AcceptLoss permits the named Loss.
	AcceptLoss func(name string)
	// Normalize returns the result of migrations as the game type encodes it, or an error if it
	// does not fit that type.
	Normalize func(doc []byte) ([]byte, error)
}

// A Loss is something that stored games may contain and the game type cannot hold.
type Loss struct {
	Name    string // "" if the loss cannot be accepted
	Problem string
}

// Package keep sets these functions.
var (
	// PatchedOf returns the Patched that the prototype of an event carries, or nil.
	PatchedOf = func(prototype any) *Patched { return nil }
	// KeepKind converts a keep.Kind to a savepoint.Kind[keep.Document].
	KeepKind func(kind any) (any, error)
	// UntypedKind returns a savepoint.Kind[keep.Document] that needs no game type.
	UntypedKind func(name string) any
)

// The root package sets these functions. db is a *savepoint.DB.
var (
	// Errorf is fmt.Errorf for errors that callers of the library see. They have one prefix.
	Errorf func(format string, args ...any) error
	// FailedAck returns a *savepoint.Ack that has failed with err.
	FailedAck func(err error) any
	// InPlay returns an iter.Seq2[savepoint.Head, error] of the games that are neither deleted nor
	// in a final phase. Its errors are the same as for Store.List.
	InPlay func(ctx context.Context, db any, kind string) any
	// RunTimers is Store.RunTimers for a kind of package keep. It calls expire for each passed
	// deadline.
	RunTimers func(ctx context.Context, db any, kind string, expire func(ctx context.Context, id string) error) error
	// LogStart returns the encoded state at which the log of a game starts, even if the game was
	// deleted there, with the seq of that state and the latest seq. It fails as Store.Redact does
	// for a kind without a log.
	LogStart func(ctx context.Context, db any, kind, id string) (state []byte, base, latest uint64, err error)
	// Options returns the *savepoint.Options with their defaults, which must not be modified.
	Options func(db any) any
	// Logger returns the logger of the database.
	Logger func(db any) *slog.Logger
	// Closing returns a channel that is closed when the database begins to close.
	Closing func(db any) <-chan struct{}
)
