package backup

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

// A long first copy is not stalled by an error that it has overcome, unless attempts keep failing.
func TestStall_ChunksAreProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := New("games.db", Options{Target: Dir(t.TempDir())}, nil)
		for failed, want := range []time.Duration{0, 0, time.Minute, 2 * time.Minute} {
			k.stats.FailedCopies = int64(failed)
			k.copyFailed(errors.New("connection refused"))
			time.Sleep(time.Minute)
			assert.Positive(t, k.Stats().Stalled)
			k.chunkStored()
			assert.Equal(t, want, k.Stats().Stalled, "after %d failed copies", failed)
		}
	})
}
