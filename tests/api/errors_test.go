package api_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/transfer"
	"github.com/liap-tui/savepoint/invariant"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/room"
	"github.com/liap-tui/savepoint/savepointtest"
)

// sentinels maps names to the errors that applications test for with errors.Is.
var sentinels = map[string]error{
	"savepoint.ErrLocked":      savepoint.ErrLocked,
	"savepoint.ErrForeign":     savepoint.ErrForeign,
	"savepoint.ErrNewer":       savepoint.ErrNewer,
	"savepoint.ErrNoMigration": savepoint.ErrNoMigration,
	"savepoint.ErrCorrupt":     savepoint.ErrCorrupt,
	"savepoint.ErrKey":         savepoint.ErrKey,
	"savepoint.ErrReadOnly":    savepoint.ErrReadOnly,
	"savepoint.ErrNotFound":    savepoint.ErrNotFound,
	"savepoint.ErrDeleted":     savepoint.ErrDeleted,
	"savepoint.ErrNoPoint":     savepoint.ErrNoPoint,
	"savepoint.ErrCompacted":   savepoint.ErrCompacted,
	"savepoint.ErrQuarantined": savepoint.ErrQuarantined,
	"savepoint.ErrBadID":       savepoint.ErrBadID,
	"savepoint.ErrBadEvent":    savepoint.ErrBadEvent,
	"savepoint.ErrRefused":     savepoint.ErrRefused,
	"savepoint.ErrConflict":    savepoint.ErrConflict,
	"savepoint.ErrIllegal":     savepoint.ErrIllegal,
	"savepoint.ErrKeyReused":   savepoint.ErrKeyReused,
	"savepoint.ErrTooLarge":    savepoint.ErrTooLarge,
	"savepoint.ErrNested":      savepoint.ErrNested,
	"savepoint.ErrBusy":        savepoint.ErrBusy,
	"savepoint.ErrAborted":     savepoint.ErrAborted,
	"savepoint.ErrDiskFull":    savepoint.ErrDiskFull,
	"savepoint.ErrInDoubt":     savepoint.ErrInDoubt,
	"savepoint.ErrStopped":     savepoint.ErrStopped,
	"savepoint.ErrUnavailable": savepoint.ErrUnavailable,
	"savepoint.ErrUnsupported": savepoint.ErrUnsupported,
	"savepoint.ErrClosed":      savepoint.ErrClosed,
	"savepoint.ErrBadCursor":   savepoint.ErrBadCursor,
	"savepoint.ErrProgram":     savepoint.ErrProgram,
	"savepoint.ErrShape":       savepoint.ErrShape,

	"savepoint/engine.ErrNothingStored": engine.ErrNothingStored,
	"savepoint/engine.ErrDiskFull":      engine.ErrDiskFull,
	"savepoint/engine.ErrInDoubt":       engine.ErrInDoubt,
	"savepoint/engine.ErrTooLarge":      engine.ErrTooLarge,
	"savepoint/engine.ErrUnsupported":   engine.ErrUnsupported,
	"savepoint/engine.ErrReadOnly":      engine.ErrReadOnly,
	"savepoint/engine.ErrClosed":        engine.ErrClosed,
	"savepoint/engine.ErrDamaged":       engine.ErrDamaged,
	"savepoint/engine.ErrChanged":       engine.ErrChanged,
	"savepoint/engine.ErrStopped":       engine.ErrStopped,
	"savepoint/engine.ErrContract":      engine.ErrContract,
	"savepoint/engine.ErrUnavailable":   engine.ErrUnavailable,
	"savepoint/engine.ErrLocked":        engine.ErrLocked,
	"savepoint/engine.ErrForeign":       engine.ErrForeign,
	"savepoint/engine.ErrNewer":         engine.ErrNewer,
	"savepoint/engine.ErrCorrupt":       engine.ErrCorrupt,
	"savepoint/engine.ErrTrimmed":       engine.ErrTrimmed,
	"savepoint/engine.ErrLost":          engine.ErrLost,
	"savepoint/engine.Stop":             engine.Stop,

	"savepoint/archive.ErrNotFound":       archive.ErrNotFound,
	"savepoint/backup.ErrBehind":          backup.ErrBehind,
	"savepoint/backup.ErrChanged":         backup.ErrChanged,
	"savepoint/backup.ErrEmpty":           backup.ErrEmpty,
	"savepoint/backup.ErrStale":           backup.ErrStale,
	"savepoint/backup.ErrOther":           backup.ErrOther,
	"savepoint/encryption.ErrKey":         encryption.ErrKey,
	"savepoint/invariant.ErrTooFew":       invariant.ErrTooFew,
	"savepoint/keystore.ErrNoKey":         keystore.ErrNoKey,
	"savepoint/room.ErrStopped":           room.ErrStopped,
	"savepoint/savepointtest.ErrInjected": savepointtest.ErrInjected,

	"savepoint/engine/transfer.ErrNotCopy": transfer.ErrNotCopy,
	"savepoint/keep.ErrStale":              keep.ErrStale,
}

// typed lists the error types that applications inspect with errors.As.
var typed = map[string]error{
	"savepoint.ConflictError":         &savepoint.ConflictError{},
	"savepoint.CorruptError":          &savepoint.CorruptError{},
	"savepoint.GapError":              &savepoint.GapError{},
	"savepoint.HistoryError":          &savepoint.HistoryError{},
	"savepoint.InDoubtError":          &savepoint.InDoubtError{},
	"savepoint.KindError":             &savepoint.KindError{},
	"savepoint.LossError":             &savepoint.LossError{},
	"savepoint.MigrationError":        &savepoint.MigrationError{},
	"savepoint.PanicError":            &savepoint.PanicError{},
	"savepoint.ProgramError":          &savepoint.ProgramError{},
	"savepoint.QuarantineError":       &savepoint.QuarantineError{},
	"savepoint.RefusedError":          &savepoint.RefusedError{},
	"savepoint/backup.MomentError":    &backup.MomentError{},
	"savepoint/backup.HistoriesError": &backup.HistoriesError{},
	"savepoint/engine.Conflict":       &engine.Conflict{},
	"savepoint/engine.Damage":         &engine.Damage{},
}

// foreign lists the standard library errors that applications may test for.
var foreign = map[string]error{
	"io/fs.ErrNotExist": fs.ErrNotExist, "io/fs.ErrExist": fs.ErrExist, "io/fs.ErrClosed": fs.ErrClosed, "io/fs.ErrPermission": fs.ErrPermission,
	"errors.ErrUnsupported": errors.ErrUnsupported, "context.Canceled": context.Canceled, "context.DeadlineExceeded": context.DeadlineExceeded,
}

var (
	sentinelLine = regexp.MustCompile(`^(\S+): var (\w+) error$`)
	typedLine    = regexp.MustCompile(`^(\S+): method \(\*?(\w+)\) Error\(\) string$`)
)

// errorRelations lists which errors match each other under errors.Is, because error handling in
// applications relies on that. It uses the exported names to detect errors that are missing from
// the tables above.
func errorRelations(t *testing.T, names []string) (lines []string) {
	for _, line := range names {
		if m := sentinelLine.FindStringSubmatch(line); m != nil {
			assert.NotNil(t, sentinels[m[1]+"."+m[2]], "%s.%s is an error: add it to errors_test.go", m[1], m[2])
		}
		if m := typedLine.FindStringSubmatch(line); m != nil {
			assert.NotNil(t, typed[m[1]+"."+m[2]], "%s.%s is an error: add it to errors_test.go", m[1], m[2])
		}
	}
	all := maps.Clone(sentinels)
	maps.Copy(all, typed)
	targets := maps.Clone(sentinels)
	maps.Copy(targets, foreign)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		for _, other := range slices.Sorted(maps.Keys(targets)) {
			if name != other && errors.Is(all[name], targets[other]) {
				lines = append(lines, fmt.Sprintf("errors: %s is %s", name, other))
			}
		}
	}
	return lines
}

// TestErrors_NoRefusals returns each of the library's errors, wrapped, from a callback. Only
// ErrRefused and ErrIllegal count as refusals.
func TestErrors_NoRefusals(t *testing.T) {
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	s, err := savepoint.Register(db, document.Kind("game"))
	require.NoError(t, err)
	for name, why := range sentinels {
		if !strings.HasPrefix(name, "savepoint.") {
			continue // applications only see these wrapped in other errors
		}
		_, err := s.Update(t.Context(), "g", func(*savepoint.Machine[savepoint.Doc]) error { return fmt.Errorf("no: %w", why) })
		refusal := errors.Is(why, savepoint.ErrRefused) || errors.Is(why, savepoint.ErrIllegal)
		assert.Equal(t, refusal, errors.Is(err, savepoint.ErrRefused), name)
	}
	require.NoError(t, db.Close())
}
