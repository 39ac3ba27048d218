package projection

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestGather_NotDuringRollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for rollingBack, want := range map[bool]time.Duration{false: time.Second, true: 0} {
			l := New(Env{RollingBack: func() bool { return rollingBack }}).Leader("p")
			began := time.Now()
			l.Gather(t.Context(), time.Second)()
			assert.Equal(t, want, time.Since(began))
		}
	})
}

func TestHurry_BeforeThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Env{RollingBack: func() bool { return false }})
		l := r.Leader("p")
		defer l.Attend()()
		began := time.Now()
		r.Hurry(t.Context())
		for _, want := range []time.Duration{0, time.Second} {
			l.Gather(t.Context(), time.Second)()
			assert.Equal(t, want, time.Since(began))
		}
	})
}

func TestHurry_ReadHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Env{RollingBack: func() bool { return false }})
		l := r.Leader("p")
		defer l.Attend()()
		go l.Gather(t.Context(), time.Hour)
		synctest.Wait()
		began := time.Now()
		r.Hurry(t.Context())
		assert.Equal(t, hurryWait, time.Since(began))
	})
}
