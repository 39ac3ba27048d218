package core

import (
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// ProgramFault marks an error that an application function returned for stored data.
type ProgramFault struct{ error }

// Unwrap returns the application's error.
func (f ProgramFault) Unwrap() error { return f.error }

// isProgramFault reports whether err, which occurred while using a stored value, is the
// application's fault rather than corruption.
func isProgramFault(err error) bool {
	var f ProgramFault
	var p *savepoint.PanicError
	_, shape := savepoint.ShapeErrorPath(err)
	return shape || errors.As(err, &f) || errors.As(err, &p)
}

// IsProgramError reports whether err means that the stored data is intact, but this application
// cannot read it.
func IsProgramError(err error) bool {
	return IsUnknownVersion(err) || errors.Is(err, savepoint.ErrProgram)
}

// WrapEngineError converts an engine error about a machine to the library's error type. It returns
// other errors, and nil, unchanged.
func WrapEngineError(k *Kind, id string, err error) error {
	var d *engine.Damage
	switch {
	case err == nil:
		return nil
	case errors.Is(err, record.ErrNewer):
		return fmt.Errorf("%w: %s %q: %w", savepoint.ErrNewer, k.Name, id, err)
	case errors.As(err, &d):
		return &savepoint.CorruptError{Kind: k.Name, ID: id, Part: d.Part, Seq: d.Seq, Why: d.Why}
	}
	return err
}

// NotFoundError returns the error for a machine that does not exist or is deleted.
func NotFoundError(m *Machine) error {
	if m.Seq > 0 && m.Head.Deleted {
		return fmt.Errorf("%w: %s %q", savepoint.ErrDeleted, m.Kind.Name, m.ID)
	}
	return fmt.Errorf("%w: %s %q", savepoint.ErrNotFound, m.Kind.Name, m.ID)
}

// IsUnknownVersion reports whether err means that this build does not know the version of the stored
// data.
func IsUnknownVersion(err error) bool {
	return errors.Is(err, savepoint.ErrNewer) || errors.Is(err, savepoint.ErrNoMigration)
}

// IsDamagedHead reports whether err says that a machine's head is corrupt.
func IsDamagedHead(err error) bool {
	var c *savepoint.CorruptError
	return errors.As(err, &c) && c.Part == "head"
}

// refusal converts the error of a game rule into a *RefusedError for the machine; see
// [savepoint.Refusal]. event is the name of the rejected record. For a Save, the error has no event
// name.
func (m *Machine) refusal(event string, why, err error) error {
	if event == record.Replaced {
		event = ""
	}
	return savepoint.Refusal(m.Kind.Name, m.ID, event, why, err)
}

// errorf wraps err with the operation and the machine.
func (m *Machine) errorf(what string, err error) error {
	return fmt.Errorf("%s %s %q: %w", what, m.Kind.Name, m.ID, err)
}
