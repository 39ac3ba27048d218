package savepoint_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
)

var errScan = errors.New("scan failed")

// failingScans is an engine whose Scan fails while failing is set.
type failingScans struct {
	*memory.Engine
	failing atomic.Bool
}

func (e *failingScans) Scan(ctx context.Context, prefix, after string, limit int, fn func(string, engine.Head) error) error {
	if e.failing.Load() {
		return errScan
	}
	return e.Engine.Scan(ctx, prefix, after, limit, fn)
}

// TestVerifyInBackground_ListFails checks that the warning names the kind whose machines in play
// could not be listed. Only the error says which kind it is.
func TestVerifyInBackground_ListFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		eng := &failingScans{Engine: memory.New()}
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
		eng.failing.Store(true)
		time.Sleep(2 * time.Minute) // The first pass starts after one minute.
		require.NoError(t, db.Close())
		require.Regexp(t, `background verification did not finish.* error="savepoint: list game: scan failed"`, log.String())
	})
}
