//go:build slow

package operations_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestVerifyInBackground_ListFails checks that the warning names the kind whose machines in play
// could not be listed. Only the error says which kind it is.
func TestVerifyInBackground_ListFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		eng := faulty.NewMemory()
		db, err := savepoint.Open("games", &savepoint.Options{Engine: eng, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		require.NoError(t, err)
		kind := tally.Plain()
		kind.Legal = nil
		kind.Final = []string{"end"}
		games, err := savepoint.Register(db, kind)
		require.NoError(t, err)
		for i := range 1000 { // a large kind
			_, err := games.Append(t.Context(), fmt.Sprint(i), tally.Added{})
			require.NoError(t, err)
		}
		eng.Inject(faulty.Fault{Scan: func(faulty.Scan) error { return errors.New("scan failed") }})
		time.Sleep(2 * time.Minute) // The first pass starts after one minute.
		require.NoError(t, db.Close())
		require.Regexp(t, `background verification did not finish.* error="kind \\"tally\\": scan failed"`, log.String())
	})
}
