package core

import (
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/keystore"
)

// Corrupt returns the error for a stored value that cannot be used for the reason why. It is a
// *CorruptError, unless the value is intact and only this application cannot use it. In that case
// the error matches ErrNewer, ErrProgram or keystore.ErrNoKey, or is why itself.
func Corrupt(k *Kind, id, part string, seq uint64, why error) error {
	if errors.Is(why, savepoint.ErrNewer) || errors.Is(why, record.ErrNewer) {
		return fmt.Errorf("%w: %s %d of %s %q: %w", savepoint.ErrNewer, part, seq, k.Name, id, why)
	}
	if IsProgramError(why) || errors.Is(why, keystore.ErrNoKey) {
		return why
	}
	if isProgramFault(why) {
		path, _ := savepoint.ShapeErrorPath(why)
		return &savepoint.ProgramError{Kind: k.Name, ID: id, Part: part, Seq: seq, Path: path, Why: why}
	}
	return &savepoint.CorruptError{Kind: k.Name, ID: id, Part: part, Seq: seq, Why: why}
}

// IsDamaged reports whether err means that stored bytes are corrupt or missing.
func IsDamaged(err error) bool {
	var c *savepoint.CorruptError
	return errors.As(err, &c)
}

// MayFallBack reports whether a read that failed with err may succeed from a different
// starting point. That is the case if stored bytes were corrupt or missing, or if the application
// cannot use them.
func MayFallBack(err error) bool {
	var p *savepoint.ProgramError
	return IsDamaged(err) || errors.As(err, &p)
}

// IsUnreadable reports whether err means that one machine cannot be read, although the database
// works. A pass over all machines continues after such an error.
func IsUnreadable(err error) bool {
	return IsDamaged(err) || IsProgramError(err) ||
		errors.Is(err, savepoint.ErrQuarantined) || errors.Is(err, keystore.ErrNoKey)
}

// IsOutage reports whether err means that the engine or the key store did not respond. That says
// nothing about the machine that was being read.
func IsOutage(err error) bool {
	noResponse := errors.Is(err, savepoint.ErrUnavailable) || IsKeyUnreadable(err)
	return noResponse && !MayFallBack(err)
}
