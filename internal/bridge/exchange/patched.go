package exchange

import (
	"iter"
	"reflect"

	"github.com/liap-tui/savepoint/internal/bridge/unexported"
	"github.com/liap-tui/savepoint/internal/codec/graphdoc"
	values "github.com/liap-tui/savepoint/internal/savepoint"
)

// Patched is what the core must know about a kind that package keep has registered. The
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
	// Phase is keep.Kind.Phase, for a result of Game. It is nil if the kind has none.
	Phase func(game any) string
	// ListedBy holds Phase and Labels as the application has declared them, which may be nil.
	ListedBy []any
	// Shape describes the game type.
	Shape string
	// Codec encodes the game type.
	Codec interface {
		ReusedFields(earlier, previous string) ([]string, error)
		CopiedExternals(previous string, docs iter.Seq[[]byte]) ([]string, error)
		Integers() map[reflect.Type][]string
	}
	// NewSchema returns the schema of the given stored Shapes, or nil if one of them is corrupt.
	NewSchema func(shapes []string) graphdoc.Schema
	// Losses returns the stored data that would be lost if games with the given stored Shapes, all
	// of one version, were read now. If the games need no migration, from and to are 0, and the
	// games are read into the game type. Otherwise the games are read into the input type of their
	// first migration. from and to are the versions of that migration, in the packed form that
	// record.SplitVersion decodes.
	Losses func(stored []string, from, to uint64) ([]graphdoc.Loss, error)
	// Registered is called when Register has accepted the kind. first is the Patched of the kind's
	// first registration in this database. warn logs a warning, and degrades the database's
	// health.
	Registered func(first *Patched, warn func(text string))
	// Rooms is private to package keep, whose Stores of one kind share it.
	Rooms any
	// Removing is called with a machine locked, when it is about to be deleted or purged, even if
	// it does not exist.
	Removing func(id string)
	// Purged is called with a machine locked, when it has been purged.
	Purged func(id string)
	// Changed is called with a machine locked, when a redaction is queued, or records that are not
	// from a KeepWrite.
	Changed func(id string)
	// Closed is called when the database has closed, before its log is flushed.
	Closed func()
	// Corrections is filled by the command set.
	Corrections Corrections
	// CheckRepair returns an error if a game is in memory, and a change would not reach it there.
	// It may run the garbage collector, so call it without a lock.
	CheckRepair func(id string) error
	// Unsaved describes the games that are being played without being saved.
	Unsaved func() []string
	// AcceptLoss allows the data of the Loss with the given name to be dropped when games are read.
	AcceptLoss func(name string)
	// Normalize re-encodes doc, a document that migrations have produced, the way the game type
	// encodes it. It returns an error if doc does not fit the game type.
	Normalize func(doc []byte) ([]byte, error)
	// Same reports whether two documents are equal apart from the IDs of their objects.
	Same func(a, b []byte) bool
}

// PatchedOf takes an event value from Kind.Events. It returns the kind's Patched if package keep
// created that event, and otherwise nil.
func PatchedOf(prototype any) *Patched {
	if p, ok := prototype.(unexported.Holder[*Patched]); ok {
		return unexported.Get(p)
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

// A Redaction changes the states of a game. Its documents have the kind's current version.
type Redaction struct {
	// Edit passes a game and a *savepoint.Meta to the application. It returns the game as it is
	// encoded before and after that call.
	Edit func(doc []byte, meta *values.Meta) (before, after []byte, err error)
}
