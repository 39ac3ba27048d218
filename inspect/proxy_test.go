//go:build slow

package inspect_test

import (
	"encoding/json"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/inspect"
)

func TestAction_ReplacedHost(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 1)
	h, before := inspect.Handler(db, inspect.Options{Actions: operator}), everything(db)
	const mark = `"action":"mark","at":1`
	w := post(h, mark, "Origin", "http://games.test")
	assert.Equal(t, http.StatusForbidden, w.Code)
	assert.Contains(t, w.Body.String(), "proxy_set_header Host $http_host;")

	w = post(h, mark, "Origin", "http://games.test", "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "navigate")
	assert.Equal(t, http.StatusForbidden, w.Code)
	assert.NotContains(t, w.Body.String(), "proxy", "the browser has confirmed that it is another site")
	assert.Equal(t, before, everything(db))
}

func TestPoll_Follow(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 3)
	h := inspect.Handler(db, inspect.Options{})
	after := func(seq string) string {
		return get(h, "follow", "kind", "tables", "id", "a", "after", seq, "poll", "").Body.String()
	}
	assert.JSONEq(t, `{}`, after("3"))
	assert.JSONEq(t, `{"reset":3}`, after("4"))
	assert.Regexp(t, `^{"records":{.*"runs":\[\[2,3\]\]`, after("1"))
}

// Every poll is complete, whichever second it falls into and whoever polled before.
func TestPoll_Live(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, s := tables(t)
		h := inspect.Handler(db, inspect.Options{})
		type events struct {
			Overview, Latest json.RawMessage
			Sample           *struct{ Writes float64 }
		}
		poll := func() events { return decodeResponse[events](t, get(h, "live", "poll", "")) }
		assert.Nil(t, poll().Sample)
		for writes := range 4 {
			bet(t, s, "a", writes)
			time.Sleep(time.Second)
			for _, e := range []events{poll(), poll()} {
				assert.NotEmpty(t, e.Overview)
				assert.NotEmpty(t, e.Latest)
				assert.InDelta(t, writes, e.Sample.Writes, 0.5)
			}
		}
		time.Sleep(time.Minute)
		assert.Nil(t, poll().Sample, "the last one is out of date")
	})
}
