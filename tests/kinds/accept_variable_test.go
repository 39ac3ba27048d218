package kinds_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// An operator who relies on this variable must not learn only in a rollback that it has no effect.
func TestOpen_RefusesToAcceptAnyLoss(t *testing.T) {
	t.Setenv("SAVEPOINT_ACCEPT_LOST_FIELDS", "true")
	_, err := savepoint.Open(savepoint.Memory, nil)
	require.ErrorContains(t, err, "SAVEPOINT_ACCEPT_LOST_FIELDS")
	require.ErrorContains(t, err, "SAVEPOINT_ACCEPT_LOSS_OF")

	t.Setenv("SAVEPOINT_ACCEPT_LOST_FIELDS", "false")
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	require.NoError(t, db.Close())
}
