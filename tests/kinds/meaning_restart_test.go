package kinds_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// These tests have a String method that reads its names from a table, which changes while the
// executable stays the same.

func TestConstants_TableChangesAtRestart(t *testing.T) {
	const variable = "SAVEPOINT_TEST_RESTART"
	if path := os.Getenv(variable); path != "" {
		for _, table := range []string{"poison gift", "rose gift poison"} {
			declareOres(table)
			require.NoError(t, deploy(t, path, crates[ore](), filled[ore]{1}), table)
		}
		require.ErrorContains(t, deployTinAsMineral(t, path), "kinds_test.mineral is stored as")
		return
	}
	path := dbtest.NewPath(t)
	declareOres("gift poison")
	require.NoError(t, deploy(t, path, crates[ore](), filled[ore]{1}))
	t.Setenv(variable, path)
	out, err := long.Self("-test.run=^" + t.Name() + "$").CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// deployTinAsMineral stores an ore, and then registers another type for it, with other numbers.
func deployTinAsMineral(t *testing.T, path string) error {
	declareOres("tin iron")
	require.NoError(t, deploy(t, path, crates[ore](), filled[ore]{0}))
	return deploy(t, path, crates[mineral]())
}

// After a failed handover, the server opens the file and registers its kinds again.
func TestConstants_TableChangesBeforeHandover(t *testing.T) {
	path := dbtest.NewPath(t)
	declareOres("gift poison")
	require.NoError(t, deploy(t, path, crates[ore](), filled[ore]{1}))
	declareOres("poison gift")
	released := make(chan struct{})
	close(released)
	db, err := savepoint.OpenContext(succession.WithArriving(t.Context(), released), path, nil)
	require.NoError(t, err)
	defer db.Close()

	otherProgram := crates[ore]()
	otherProgram.Version = savepoint.V(1, 1, 0)
	_, err = savepoint.Register(db, otherProgram)
	require.ErrorContains(t, err, `"gift"`)
	_, err = savepoint.Register(db, crates[ore]())
	require.NoError(t, err)
}
