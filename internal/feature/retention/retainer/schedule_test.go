package retainer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestHold_StopsOnlyTheBackgroundPasses(t *testing.T) {
	withFake(t, keepOne, func(t *testing.T, f *fake) {
		f.restart(time.Second)
		release := f.retainer.Hold()
		f.write("a", 3, move)
		assert.Empty(t, f.after(time.Minute))
		assert.Equal(t, 2, f.retainAfter(0).Records)

		f.write("a", 2, move)
		release()
		f.after(time.Minute)
		assert.Equal(t, 4, f.base("a"))

		f.retainer.Hold() // The database must close without a release.
		f.after(time.Minute)
	})
}
