//go:build slow

package read_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A kind with many phases and no finished machine gets no advice.
func TestRegister_NoAdviceWithoutFinished(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	path := filepath.Join(t.TempDir(), "bouts.db")
	synctest.Test(t, func(t *testing.T) {
		for start := range 2 {
			var log adviceLog
			db := dbtest.Open(t, path, &savepoint.Options{Logger: log.logger()})
			bridge.Of(db).SetLargeKind(largeBouts)
			s, err := savepoint.Register(db, boutKind())
			require.NoError(t, err)
			if start == 0 {
				for i := range 1000 + manyFinished {
					dbtest.AppendAll(t, s, fmt.Sprint(i), boutBegun{Player: "bob"}, boutStaged{fmt.Sprint("level-", i)})
				}
			}
			assert.Zero(t, log.count())
			require.NoError(t, db.Close())
		}
	})
}
