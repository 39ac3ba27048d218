package continuous_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// A self-check would report a missing segment as corruption of the backup.
func TestGeneration_ReadCurrent_FailedListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Memory{}
		c := continuous.NewClient(target)
		g := continuous.Generation{Name: continuous.GenerationName(1, 1), Log: []continuous.Segment{{First: 1, Last: 1}}}
		_, err := g.ReadCurrent(t.Context(), c, 1)
		assert.True(t, continuous.IsMissing(err), "%v", err)

		target.SetFault(func(_ int, what, _ string, b []byte) ([]byte, error) {
			if what == "list" {
				return nil, fakestore.ErrTransient
			}
			return b, nil
		})
		_, err = g.ReadCurrent(t.Context(), c, 1)
		assert.ErrorIs(t, err, fakestore.ErrTransient)
		assert.False(t, continuous.IsMissing(err))
	})
}
