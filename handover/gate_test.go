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
		g.awaitRunning(t.Context(), time.Second, time.Second)
		assert.Equal(t, time.Second/10, time.Since(began))
		assert.Empty(t, g.filter((*request).blocks))
	})
}

func TestGate_ResponseThatBeginsLatePostponesTheSwitch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g gate
		g.init()
		respond := make(chan struct{})
		g.open(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			<-respond
			w.WriteHeader(http.StatusOK)
			<-t.Context().Done()
		}))
		go g.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/poll", nil))
		synctest.Wait()
		g.awaitRunning(t.Context(), time.Second, time.Second)
		close(respond)
		synctest.Wait()
		assert.Equal(t, 1, g.retire(false))
		assert.Len(t, g.filter((*request).blocks), 1, "it is not retired")
	})
}
