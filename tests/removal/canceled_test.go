package removal_test

import (
	"context"
	"errors"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestCanceled_ErrorMatchesTheCause calls Fork and Compact, which begin with a read of the log.
func TestCanceled_ErrorMatchesTheCause(t *testing.T) {
	t.Parallel()
	cause := errors.New("the player has left")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(cause)
	path := filepath.Join(t.TempDir(), "game.db")
	db, s := ledger.Reopen(t, path, ledger.Kind(10), nil)
	ledger.Write(t, s, "a", 1, 5)
	check := func(when string) {
		for name, call := range map[string]func() error{
			"Fork":    func() error { _, err := s.Fork(ctx, "a", savepoint.AtSeq(3), "b"); return err },
			"Compact": func() error { _, err := s.Compact(ctx, "a", savepoint.AtSeq(3)); return err },
		} {
			err := call()
			assert.ErrorIs(t, err, cause, "%s, %s", name, when)
			assert.ErrorIs(t, err, context.Canceled, "%s, %s", name, when)
		}
	}
	check("cached")
	require.NoError(t, db.Close())
	_, s = ledger.Reopen(t, path, ledger.Kind(10), nil)
	check("not cached")
}
