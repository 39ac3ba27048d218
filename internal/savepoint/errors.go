package savepoint

import (
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// Errors related to opening a file.
var (
	ErrLocked      = engine.ErrLocked
	ErrForeign     = engine.ErrForeign
	ErrNewer       = engine.ErrNewer
	ErrNoMigration = errors.New("savepoint: no migration")
	ErrCorrupt     = engine.ErrCorrupt
	ErrKey         = encryption.ErrKey
	ErrReadOnly    = engine.ErrReadOnly
)

// Errors related to a machine.
var (
	ErrNotFound    = errs.ErrNotFound
	ErrDeleted     = errs.ErrDeleted
	ErrNoPoint     = errs.ErrNoPoint
	ErrCompacted   = errs.ErrCompacted
	ErrQuarantined = errs.ErrQuarantined
)

// Errors related to a write.
var (
	ErrBadID       = errors.New("savepoint: bad id")
	ErrBadEvent    = errors.New("savepoint: bad event")
	ErrRefused     = errors.New("savepoint: refused")
	ErrConflict    = errors.New("savepoint: conflict")
	ErrIllegal     = errors.New("savepoint: illegal phase change")
	ErrKeyReused   = errors.New("savepoint: key reused")
	ErrTooLarge    = engine.ErrTooLarge
	ErrNested      = callback.ErrNested
	ErrBusy        = callback.ErrBusy
	ErrAborted     = errors.New("savepoint: aborted")
	ErrDiskFull    = engine.ErrDiskFull
	ErrInDoubt     = engine.ErrInDoubt
	ErrStopped     = engine.ErrStopped
	ErrUnavailable = engine.ErrUnavailable
	ErrUnsupported = engine.ErrUnsupported
	ErrClosed      = engine.ErrClosed
	ErrBadCursor   = errors.New("savepoint: bad cursor")
)

// Errors that indicate a bug in the application.
var (
	ErrProgram = errors.New("savepoint: the application fails on stored data")
	ErrShape   = fmt.Errorf("%w: schema mismatch", ErrProgram)
)

// RefusedError reports why the rules of the game refused a write.
type RefusedError struct {
	// Kind and ID identify the machine. They are empty if the refusal comes from the callback of
	// DB.Update, which may involve several machines.
	Kind, ID string
	// Event is the name of the refused event. It is empty if a Save was refused, or if the refusal
	// is an error that an Update's callback returned on its own.
	Event string
	// Why is the error that the rule returned. Show its text to the player, and log the text of the
	// RefusedError itself. If a callback passes on a refusal that it got from a method of
	// Machine, Why is still the error of the original rule.
	//
	// The library never reveals the game's state in Why. If the refusal comes from Kind.Legal,
	// package invariant or document.Transition, the text is just "that is not possible now".
	// The adapters for other state machine libraries are an exception: they pass on the other
	// library's text, which may name the current phase.
	Why error

	err error // the library's description, which wraps Why; nil if the application built the error
}

func (e *RefusedError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("%v: %v", ErrRefused, e.Why)
	}
	return e.err.Error()
}

// Is reports whether target is ErrRefused.
func (e *RefusedError) Is(target error) bool { return target == ErrRefused }

// Unwrap returns e.Why or an error that wraps it, so that errors.Is and errors.As find the rule's
// own error.
func (e *RefusedError) Unwrap() error {
	if e.err == nil {
		return e.Why
	}
	return e.err
}

// ConflictError reports the seq that a write expected and the seq that the machine is at.
type ConflictError struct {
	Kind, ID   string
	Want, Have uint64
	// Other is true if the write conflicts even though the machine is at the expected seq (Have
	// equals Want). That happens when another process has rewritten or recreated the machine.
	Other bool

	// Base, Mine and Theirs are set by a Save under [ConflictManual]. Base is the state at the
	// expected seq (Want), Mine is the state being saved, and Theirs is the current state. Each is
	// a value of the kind's state type, and the caller may keep it. Base is nil if the state at
	// Want is not kept.
	Base, Mine, Theirs any
	// Where is set by a Save under [ConflictMerge]. It lists the paths of the values that could not
	// be merged, because this Save and another write changed them in different ways.
	Where []string

	needsBase bool // set when Save has to look up the state at Want and try again
}

func (e *ConflictError) Error() string {
	if len(e.Where) > 0 {
		return fmt.Sprintf("savepoint: conflict: %s %q is at seq %d, expected %d, and both sides changed %s", e.Kind, e.ID, e.Have, e.Want, strings.Join(e.Where, ", "))
	}
	if e.Other {
		return fmt.Sprintf("savepoint: conflict: %s %q at seq %d was changed by another process: reload it and retry", e.Kind, e.ID, e.Have)
	}
	return fmt.Sprintf("savepoint: conflict: %s %q is at seq %d, expected %d: reload it and retry", e.Kind, e.ID, e.Have, e.Want)
}

// Is reports whether target is ErrConflict.
func (e *ConflictError) Is(target error) bool { return target == ErrConflict }

// AskForBase makes Save look up the state at e.Want and try again.
func AskForBase(e *ConflictError) { e.needsBase = true }

// NeedsBase reports whether AskForBase was called.
func NeedsBase(e *ConflictError) bool { return e.needsBase }

// CorruptError identifies a corrupt stored value of a machine.
type CorruptError struct {
	Kind, ID string
	// Part names what is corrupt: "head", "snapshot", "event", "state", or "chain" if the machine's
	// records cannot be matched to their stored digest.
	Part string
	Seq  uint64
	Why  error
}

func (e *CorruptError) Error() string {
	part := fmt.Sprintf("%s %d", e.Part, e.Seq)
	switch e.Part {
	case "head": // A machine has only one, and its seq is usually unknown if it is corrupt.
		part = "head"
	case "chain":
		part = fmt.Sprintf("chain of digests at record %d", e.Seq)
	}
	return fmt.Sprintf("savepoint: corrupt: %s of %s %q: %v", part, e.Kind, e.ID, reasonOf(e.Why))
}

// Unwrap returns ErrCorrupt and the reason.
func (e *CorruptError) Unwrap() []error { return []error{ErrCorrupt, e.Why} }

// GapError reports that a machine's records with seqs From through To are missing.
type GapError struct {
	From, To uint64
	// Why is the reason that the records are missing. It is nil if a recovery discarded them (see
	// RecoverOptions.Partial).
	Why error
}

func (e *GapError) Error() string {
	if e.Why == machinelog.ErrMissing {
		return fmt.Sprintf("savepoint: records %d to %d are missing", e.From, e.To)
	}
	if e.Why != nil {
		return fmt.Sprintf("savepoint: records %d to %d are missing: %v", e.From, e.To, reasonOf(e.Why))
	}
	return fmt.Sprintf("savepoint: records %d to %d were discarded by a recovery", e.From, e.To)
}

// Unwrap returns the underlying error, e.Why.
func (e *GapError) Unwrap() error { return e.Why }

// LossError is returned for a recovery or a rollback that would discard intact records of a
// machine.
type LossError struct {
	Kind, ID string
	From, To uint64 // the seqs of the first and last records that would be discarded
	// Records is the number of intact records that would be discarded. If the call is rolling back
	// a migration, the number omits records that were written by a migration, Store.Mark or
	// Store.Delete.
	Records int
	Why     error // why the records cannot be kept
}

func (e *LossError) Error() string {
	return fmt.Sprintf("savepoint: rolling back %s %q to record %d would discard %s: %v; set TakeBack to allow this",
		e.Kind, e.ID, e.From-1, plural.Count(e.Records, "intact record"), e.Why)
}

// Unwrap returns the underlying error, e.Why.
func (e *LossError) Unwrap() error { return e.Why }

// QuarantineError reports why a machine cannot be rebuilt and when that was detected.
type QuarantineError struct {
	Kind, ID string
	Since    time.Time
	Cause    error
}

func (e *QuarantineError) Error() string {
	return fmt.Sprintf("savepoint: quarantined: %s %q since %s: %v", e.Kind, e.ID, e.Since.Format(time.RFC3339), e.Cause)
}

// Unwrap returns ErrQuarantined and Cause.
func (e *QuarantineError) Unwrap() []error { return []error{ErrQuarantined, e.Cause} }

// InDoubtError identifies a write that may or may not have been stored.
type InDoubtError struct {
	Token string
	Cause error

	open bool // the database is still writable, so the outcome is available immediately
	ack  any  // the *core.Ack of the write, if the caller stopped waiting for it
}

// NewInDoubtError returns an InDoubtError. open reports whether the database is still writable. ack is the
// *core.Ack of the write if its caller has stopped waiting for it, and otherwise nil.
func NewInDoubtError(token string, cause error, open bool, ack any) *InDoubtError {
	return &InDoubtError{Token: token, Cause: cause, open: open, ack: ack}
}

// AckOf returns the *core.Ack of a write that its caller has stopped waiting for, or nil.
func AckOf(e *InDoubtError) any { return e.ack }

func (e *InDoubtError) Error() string {
	repeated := strings.TrimPrefix(ErrInDoubt.Error(), prefix) + ": "
	cause := strings.NewReplacer(prefix, "", repeated, "").Replace(e.Cause.Error())
	switch {
	case e.Token == "":
		return fmt.Sprintf("savepoint: in doubt: %v; the call is safe to retry", cause)
	case e.open:
		return fmt.Sprintf("savepoint: in doubt: %v; call DB.Outcome with token %s", cause, e.Token)
	}
	return fmt.Sprintf("savepoint: in doubt: %v; reopen the database and call DB.Outcome with token %s", cause, e.Token)
}

// Unwrap returns ErrInDoubt and Cause. It omits a Cause that matches ErrUnavailable or
// engine.ErrNothingStored, because those errors would tell the caller that the call had no effect.
func (e *InDoubtError) Unwrap() []error {
	if errors.Is(e.Cause, ErrUnavailable) || errors.Is(e.Cause, engine.ErrNothingStored) {
		return []error{ErrInDoubt}
	}
	return []error{ErrInDoubt, e.Cause}
}

// PanicError reports a panic in an application function that the library called.
type PanicError struct {
	In    string // the function: "Check", "Apply", "Validate", ...
	Value any    // the value passed to panic
	Stack []byte
}

func (e *PanicError) Error() string { return fmt.Sprintf("panic in %s: %v", e.In, e.Value) }

// Unwrap returns the panic's value if it is an error, otherwise nil.
func (e *PanicError) Unwrap() error {
	err, _ := e.Value.(error)
	return WithoutRefusal(err)
}

// Guard, when deferred, converts a panic in an application function to a *PanicError.
func Guard(in string, err *error) {
	if p := recover(); p != nil {
		*err = &PanicError{In: in, Value: p, Stack: debug.Stack()}
	}
}

// ProgramError identifies a stored value that is intact, but that the application cannot use.
type ProgramError struct {
	Kind, ID string
	Part     string // "snapshot", "event" or "state"
	Seq      uint64
	Path     string // the field that does not fit the type, such as `Players[2].Gold`
	Why      error  // the function's error, a *PanicError, or the type mismatch
}

func (e *ProgramError) Error() string {
	return fmt.Sprintf("savepoint: the application cannot use %s %d of %s %q: %v (the data is intact; fix the application)", e.Part, e.Seq, e.Kind, e.ID, e.Why)
}

// Unwrap returns ErrProgram or ErrShape, and the reason.
func (e *ProgramError) Unwrap() []error {
	why := WithoutRefusal(e.Why)
	if _, shape := ShapeErrorPath(e.Why); shape {
		return []error{ErrShape, why}
	}
	return []error{ErrProgram, why}
}

// ShapeErrorPath reports whether err is a mismatch between a value and a type, and if so, returns the
// path of the field.
func ShapeErrorPath(err error) (path string, ok bool) {
	if s, ok := errors.AsType[*codec.ShapeError](err); ok {
		return s.Path, true
	}
	return "", false
}

// reasonOf returns the reason inside an *engine.Damage, and any other error unchanged. The Damage
// itself names the machine by its engine key, which would be redundant in an error that already
// gives the kind and ID.
func reasonOf(err error) error {
	if d, ok := errors.AsType[*engine.Damage](err); ok && d.Why != nil {
		return d.Why
	}
	return err
}

// ReportProgress calls the caller's Progress function, if any, and converts a panic into an error.
func ReportProgress(progress func(done, total int), done, total int) (err error) {
	if progress == nil {
		return nil
	}
	defer Guard("Progress", &err)
	progress(done, total)
	return nil
}
