package backup

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

// A long first copy is not stalled while it stores chunks. If attempts keep failing, the stall
// resumes with the next error.
func TestStall_ChunksAreProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := New("games.db", Options{Target: Dir(t.TempDir())}, nil)
		for failed, want := range []time.Duration{0, 0, 0, time.Minute, 2 * time.Minute} {
			k.stats.FailedCopies = int64(failed)
			k.copyFailed(errors.New("connection refused"))
			assert.Equal(t, want, k.Stats().Stalled, "after %d failed copies", failed)
			time.Sleep(time.Minute)
			assert.Positive(t, k.Stats().Stalled)
			k.chunkStored()
			assert.Zero(t, k.Stats().Stalled, "after %d failed copies", failed)
		}
	})
}
