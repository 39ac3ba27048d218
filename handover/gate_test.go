package handover

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestGate_LongPollBarelyLengthensThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g gate
		g.init()
		g.open(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-t.Context().Done() }))
		go g.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/poll", nil))
		synctest.Wait()
		began := time.Now()
		assert.Zero(t, g.awaitRunning(t.Context(), time.Second, time.Second))
		assert.Equal(t, time.Second/10, time.Since(began))
	})
}
