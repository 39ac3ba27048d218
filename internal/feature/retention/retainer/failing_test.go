package retainer

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestFailing_FromTheSecondPassUntilOneSucceeds(t *testing.T) {
	withFake(t, keepOne, func(t *testing.T, f *fake) {
		fails := func(err error) string {
			f.writeMany(2)
			f.onPlan = func(string) error { return err }
			f.retainAfter(0)
			return f.retainer.Failing()
		}
		assert.Empty(t, fails(errBroken))
		assert.Empty(t, fails(nil))
		assert.Empty(t, fails(errBroken), "the failures were not in a row")
		f.restart(-1)
		assert.Contains(t, fails(errBroken), `2 machines, such as game "m0000": broken`)

		ctx, cancel := context.WithCancel(t.Context())
		f.onPlan = func(string) error { cancel(); return nil }
		_, err := f.retainer.Retain(ctx)
		assert.Error(t, err)
		assert.Contains(t, f.retainer.Failing(), "broken", "an interrupted pass proves nothing")

		assert.Empty(t, fails(nil))
		assert.Contains(t, fails(Lasting(errBroken)), "broken")
	})
}

func TestFailing_TheRestOfAPassClearsNothing(t *testing.T) {
	withFake(t, keepOne, func(t *testing.T, f *fake) {
		f.writeMany(2)
		f.onPlan = func(id string) error { return map[string]error{"m0000": errBroken}[id] }
		f.retainAfter(0)
		assert.NoError(t, f.retainer.limitedKinds()[0].setPlace(t.Context(), "m0001"))
		f.restart(time.Hour)
		f.after(firstRetain)
		assert.Empty(t, f.retainer.Failing())
		f.after(time.Hour)
		assert.Contains(t, f.retainer.Failing(), "broken")
	})
}
