package swarm

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"time"

	"github.com/liap-tui/savepoint/inspect"
)

// dayCounts is a part of what the inspector's view Days shows.
type dayCounts struct {
	Partial        bool
	Machines, Lost int
	All            struct{ Records int }
}

// opDays compares the view Days with the model, for all times or for a window.
func (w *world) opDays(n name) {
	if w.Model[n] == nil || w.snapshotOnly(n) {
		return
	}
	w.flush()
	query := url.Values{"kind": {w.kindName(n.Kind)}, "all": {"1"}}
	since, until := int64(0), int64(1<<62)
	format := func(t int64) string { return time.UnixMicro(t).UTC().Format("2006-01-02T15:04:05.000000Z") }
	if t := pick(w.rng, w.Model[n].Records).Time; w.chance(2) {
		since = t
		query.Set("since", format(t))
	}
	if t := pick(w.rng, w.Model[n].Records).Time; w.chance(3) && t >= since {
		until = t
		query.Set("until", format(t))
	}
	w.log("the inspector shows days?%s", query.Encode())
	var got dayCounts
	w.inspect("days", query, &got)
	w.same("Days", query, w.countRecords(n.Kind, since, until), got)
	w.use("days")
}

// countRecords counts the records in the logs of a kind whose times are between since and until.
// The view shows play, so it does not read a game that has had only maintenance since then.
func (w *world) countRecords(kind int, since, until int64) (c dayCounts) {
	for n, m := range w.Model {
		if n.Kind != kind || m.last().Active < since {
			continue
		}
		before := c.All.Records
		for seq := m.Base + 1; seq <= m.seq(); seq++ {
			if t := m.record(seq).Time; since <= t && t <= until {
				c.All.Records++
			}
		}
		if c.All.Records > before {
			c.Machines++
		}
	}
	return c
}

// inspect reads the data of one of the inspector's views.
func (w *world) inspect(view string, query url.Values, data any) {
	request := httptest.NewRequest(http.MethodGet, "/"+view+"?"+query.Encode(), nil)
	request.Header.Set("Accept", "application/json")
	response := httptest.NewRecorder()
	inspect.Handler(w.db, inspect.Options{Allow: func(*http.Request) bool { return true }}).ServeHTTP(response, request)
	if response.Code != http.StatusOK {
		w.fail("the inspector fails to show "+view, "%d: %s", response.Code, response.Body)
	}
	w.must("decode the inspector's data", json.Unmarshal(response.Body.Bytes(), data))
}
