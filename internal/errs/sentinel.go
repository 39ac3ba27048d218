// Package sentinel declares those errors of the root package that lower packages must know. The
// root package exports and documents them.
package sentinel

import (
	"errors"
	"fmt"
)

// Errors related to a machine.
var (
	ErrNotFound    = errors.New("savepoint: not found")
	ErrDeleted     = fmt.Errorf("%w: deleted", ErrNotFound)
	ErrNoPoint     = errors.New("savepoint: no such point")
	ErrCompacted   = errors.New("savepoint: compacted")
	ErrQuarantined = errors.New("savepoint: quarantined")
)
