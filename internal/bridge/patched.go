package bridge

import (
	"context"
	"reflect"

	"github.com/liap-tui/savepoint/internal/hidden"
)

// Patched is what the root package must know about a kind that package keep has registered. The
// state of such a kind is the application's struct, encoded as a document by package graph. Its
// events are patches, which list the changes to that document.
type Patched struct {
	// Untyped means that the command-line tool has registered the kind without the application's
	// types. In that case the other fields are zero.
	Untyped bool
	// Type is *T, where T is the game type: the struct that the application saves.
	Type reflect.Type
	// Game decodes a *keep.Document into a new value of Type, without calling Attach.
	Game func(document any) (any, error)
	// Shape describes the game type.
	Shape string
	// Losses returns the stored data that would be lost if games with the given stored Shape were
	// read now. If the games need no migration, from and to are 0, and the games are read into the
	// game type. Otherwise the games are read into the input type of their first migration. from
	// and to are the versions of that migration, in the packed form that record.SplitVersion
	// decodes.
	Losses func(stored string, from, to uint64) ([]Loss, error)
	// AcceptLoss allows the data of the Loss with the given name to be dropped when games are read.
	AcceptLoss func(name string)
	// Normalize re-encodes doc, a document that migrations have produced, the way the game type
	// encodes it. It returns an error if doc does not fit the game type.
	Normalize func(doc []byte) ([]byte, error)
}

// A Loss describes data that stored games may contain but that the current game type cannot hold,
// such as a removed field.
type Loss struct {
	Name    string // "" if the loss cannot be accepted
	Problem string
}

// PatchedOf takes an event value from Kind.Events. It returns the kind's Patched if package keep
// created that event, and otherwise nil.
func PatchedOf(prototype any) *Patched {
	if p, ok := prototype.(hidden.Holder[*Patched]); ok {
		return hidden.Get(p)
	}
	return nil
}

// Package keep sets these functions for the command-line tool. They cannot be declared in a lower
// package, because the public types keep.Kind and savepoint.Kind[keep.Document] cross.
var (
	// KeepKind converts a keep.Kind to a savepoint.Kind[keep.Document].
	KeepKind func(kind any) (any, error)
	// UntypedKind returns a savepoint.Kind[keep.Document] that needs no game type.
	UntypedKind func(name string) any
)

// Keep is what package keep needs from a database.
type Keep interface {
	// Errorf is like fmt.Errorf, for errors that callers of the library see. The message starts
	// with the library's prefix, which appears only once.
	Errorf(format string, args ...any) error
	// FailedAck returns a *savepoint.Ack that has failed with err.
	FailedAck(err error) any
	// InPlay returns an iter.Seq2[savepoint.Head, error] of the games that are neither deleted nor
	// in a final phase. Its errors are the same as for Store.List.
	InPlay(ctx context.Context, kind string) any
	// RunTimers is Store.RunTimers for a kind of package keep. It calls expire for each passed
	// deadline.
	RunTimers(ctx context.Context, kind string, expire func(ctx context.Context, id string) error) error
	// LogStart returns the encoded state at which the log of a game starts, and the seq of that
	// state. It returns the state even if the game was deleted at that seq. For a kind without a
	// log, it returns the same error as Store.Redact.
	LogStart(ctx context.Context, kind, id string) (state []byte, base uint64, err error)
	// RedactFrom is like Store.Redact, but redacts a range of records: from the seq from to the
	// latest record at the time the game is locked. The range may be empty. fn receives each record
	// as a *savepoint.AnyRecord.
	RedactFrom(ctx context.Context, kind, id string, from uint64, fn func(rec any) error) error
}
