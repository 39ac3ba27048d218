package kinds_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// After an import, the state that an undo has copied may be the only trace of the old rule. Verify
// reports a game if and only if some of its past states are refused.
func TestVerify_FindsAChangedRuleBeforeAnImportedUndo(t *testing.T) {
	for name, rule := range map[string]func(*rallyKind){"same": sameKind, "changed": hitsTwice, "declared": newRule} {
		for _, imports := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, imports=%t", name, imports), func(t *testing.T) {
				c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
				c.hit("g", 1, 2, 3)
				require.NoError(t, dbtest.Revert(t, c.Store, "g", savepoint.BeforeLast()))
				c.stop()
				importer := c.kind
				if imports {
					importer = newRallyKind(rule)
				}
				c = openClub(t, dbtest.Reimport(t, c.DB().Path(), importer), savepoint.Options{}, rule)
				_, err := c.At(t.Context(), "g", savepoint.AtSeq(2))
				require.Equal(t, name != "same", errors.Is(err, savepoint.ErrNoPoint), "%v", err)
				rep, err := c.Verify(t.Context(), "g")
				require.NoError(t, err)
				assert.Equal(t, name != "same", rep.Unreplayable || len(rep.Divergences) > 0)
			})
		}
	}
}
