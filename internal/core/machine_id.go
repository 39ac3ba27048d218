package core

import (
	"errors"
	"fmt"
	"unicode"
	"unicode/utf8"

	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// KeyOf returns the engine key of a machine.
func KeyOf(kind, id string) string { return record.MachineKey(kind, id) }

// SplitKey is the inverse of KeyOf.
func SplitKey(key string) (kind, id string, ok bool) { return record.SplitMachineKey(key) }

// maxID is the maximum length of an ID or a kind name, in bytes.
const maxID = 255

// CheckID returns an error that matches ErrBadID if id is not valid.
func CheckID(id string) error {
	for i := range len(id) { // An ID of printable ASCII needs no further check.
		if c := id[i]; c < 0x20 || c >= 0x7f {
			return checkIDSlowly(id)
		}
	}
	if id == "" || len(id) > maxID {
		return checkIDSlowly(id)
	}
	return nil
}

// checkIDSlowly is the slow path of CheckID.
func checkIDSlowly(id string) error {
	if err := checkName(id); err != nil {
		return fmt.Errorf("%w: %.60q: %w", savepoint.ErrBadID, id, err)
	}
	return nil
}

// checkName returns an error if s is not a valid name or ID.
func checkName(s string) error {
	switch {
	case s == "":
		return errors.New("it is empty")
	case len(s) > maxID:
		return fmt.Errorf("it has %d bytes, more than %d", len(s), maxID)
	case !utf8.ValidString(s):
		return errors.New("it is not valid UTF-8")
	}
	for i, r := range s {
		if unicode.IsControl(r) {
			return fmt.Errorf("it contains the control character %U at byte %d", r, i)
		}
	}
	return nil
}
