package savepoint_test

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
)

var errScan = errors.New("scan failed")

// TestVerifyInBackground_ListFails checks that the warning names the kind whose machines in play
// could not be listed. Only the error says which kind it is.
func TestVerifyInBackground_ListFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		eng := faulty.NewMemory()
		db, err := savepoint.Open("games", &savepoint.Options{Engine: eng, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		require.NoError(t, err)
		kind := gameKind()
		kind.Final = []string{"over"}
		games, err := savepoint.Register(db, kind)
		require.NoError(t, err)
		for i := range 1000 { // a large kind
			_, err := games.Append(t.Context(), fmt.Sprint(i), Played{})
			require.NoError(t, err)
		}
		eng.Inject(faulty.Fault{Scan: func(faulty.Scan) error { return errScan }})
		time.Sleep(2 * time.Minute) // The first pass starts after one minute.
		require.NoError(t, db.Close())
		require.Regexp(t, `background verification did not finish.* error="kind \\"game\\": scan failed"`, log.String())
	})
}
