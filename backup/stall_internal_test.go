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
		c := newService("games.db", Options{Target: Dir(t.TempDir())}, nil)
		for failed, want := range []time.Duration{0, 0, 0, time.Minute, 2 * time.Minute} {
			c.stats.FailedCopies = int64(failed)
			c.copyFailed(errors.New("connection refused"))
			assert.Equal(t, want, c.Stats().Stalled, "after %d failed copies", failed)
			time.Sleep(time.Minute)
			assert.Positive(t, c.Stats().Stalled)
			c.chunkStored()
			assert.Zero(t, c.Stats().Stalled, "after %d failed copies", failed)
		}
	})
}
