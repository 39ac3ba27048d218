//go:build slow

package cli_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/engine"
)

func TestVacuum_DuringPlay(t *testing.T) {
	path, db, s := live(t, savepoint.Options{Journal: -1})
	bulk := must(savepoint.Register(db, document.Kind("bulk")))
	for i := range 8 {
		noise := make([]byte, 512<<10)
		rand.Read(noise)
		must(bulk.Save(t.Context(), fmt.Sprint(i), savepoint.Doc{"noise": noise}))
	}
	for i := range 8 {
		require.NoError(t, bulk.Purge(t.Context(), fmt.Sprint(i)))
	}

	var play sync.WaitGroup
	var done atomic.Bool
	points := 0
	play.Go(func() {
		for more := true; more; points++ {
			more = !done.Load()
			_, err := s.Append(t.Context(), "bob", won{1})
			assert.NoError(t, err)
		}
	})
	code, out, errs := run(t, "vacuum", path, "-json")
	done.Store(true)
	play.Wait()
	require.Zero(t, code, errs)
	var rep engine.VacuumReport
	require.NoError(t, json.Unmarshal([]byte(out), &rep))
	assert.Less(t, rep.After, rep.Before/2)
	assert.Less(t, must(os.Stat(path)).Size(), rep.Before/2)

	// The socket still accepts proof of access to the new file, which has every move.
	good(t, "vacuum", path)
	require.NoError(t, db.Close())
	_, s = openScores(t, path, savepoint.Options{})
	assert.EqualValues(t, points, must(s.Load(t.Context(), "bob")).Value.Points)
}

// TestVacuum_Interrupted ends first the command and then the server, each during a slow vacuum.
func TestVacuum_Interrupted(t *testing.T) {
	path, db, s := live(t, savepoint.Options{BackupRate: 1})
	awaitCopy := func(exists bool) {
		require.Eventually(t, func() bool {
			return len(must(filepath.Glob(filepath.Join(filepath.Dir(path), "*vacuum*")))) > 0 == exists
		}, time.Minute, time.Millisecond)
	}
	interrupted := func(ctx context.Context, interrupt func()) string {
		var errs strings.Builder
		var command sync.WaitGroup
		command.Go(func() {
			assert.NotZero(t, cli.Run(ctx, []string{"vacuum", path}, strings.NewReader(""), io.Discard, &errs))
		})
		awaitCopy(true)
		must(s.Append(t.Context(), "ann", won{1}))
		interrupt()
		command.Wait()
		awaitCopy(false)
		return errs.String()
	}
	interrupted(context.WithCancel(t.Context()))
	assert.Contains(t, interrupted(t.Context(), func() { assert.NoError(t, db.Close()) }), "run the command again")
	good(t, "vacuum", path)
	_, s = openScores(t, path, savepoint.Options{})
	assert.EqualValues(t, 12, must(s.Load(t.Context(), "ann")).Value.Points)
}
