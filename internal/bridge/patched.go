package bridge

import (
	"context"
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

// Keep is what package keep needs from a database.
type Keep interface {
	// InPlay returns an iter.Seq2[savepoint.Head, error] of the games that are neither deleted nor
	// in a final phase. Its errors are the same as for Store.List.
	InPlay(ctx context.Context, kind string) any
	// RunTimers is Store.RunTimers for a kind of package keep. It calls expire for each passed
	// deadline.
	RunTimers(ctx context.Context, kind string, expire func(ctx context.Context, id string) error) error
	// LogStart returns the encoded state at which the log of a game starts, even if the game was
	// deleted there, and the seq of that state. It fails as Store.Redact does for a kind without a
	// log.
	LogStart(ctx context.Context, kind, id string) (state []byte, base uint64, err error)
	// RedactFrom is like Store.Redact, for record from and all later records that exist when the
	// game is locked. There may be none. It passes a *savepoint.AnyRecord to fn.
	RedactFrom(ctx context.Context, kind, id string, from uint64, fn func(rec any) error) error
}
