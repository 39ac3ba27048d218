package inspect_test

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/view"
)

type found struct {
	moves   []uint64
	unread  int
	unknown []string
}

// find searches game "a" to its end.
func find(t testing.TB, h http.Handler, query ...string) (f found) {
	for after, more := 0, true; more; {
		part := decodeResponse[struct {
			Runs       [][2]uint64
			To, Unread int
			More       bool
			Unknown    []string
		}](t, get(h, "find", append(query, "kind", "tables", "id", "a", "after", fmt.Sprint(after))...))
		for _, run := range part.Runs {
			for seq := run[0]; seq <= run[1]; seq++ {
				f.moves = append(f.moves, seq)
			}
		}
		after, more, f.unread, f.unknown = part.To, part.More, f.unread+part.Unread, part.Unknown
	}
	return f
}

// longGame plays game "a", which is in its final phase for the second half of the moves.
func longGame(t testing.TB, s *savepoint.Store[Table], moves int) {
	var last *savepoint.Ack
	for i := range moves {
		last = s.Go(t.Context(), "a", Bet{i / (moves / 2) * 21})
	}
	must(last.Wait(t.Context()))
}

func TestFind(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 8)
	h := inspect.Handler(db, inspect.Options{})
	for query, want := range map[string][]uint64{
		"where|pot>3 phase=play": {3, 4, 5}, "where|phase": {1, 6}, "where|pot>5 phase": {6}, "actor|player 1": {2, 4, 6, 8}, "actor|": nil,
		"where|phase=over|actor|player 0|event|bet": {7}, "event|fold": nil,
	} {
		assert.Equal(t, found{want, 0, []string{}}, find(t, h, strings.Split(query, "|")...), query)
	}
	assert.Equal(t, []string{"pott"}, find(t, h, "where", "pot=1 pott=1").unknown)
	assert.Contains(t, get(h, "find", "kind", "tables", "id", "a", "where", "phase", "after", "5").Body.String(), `"runs":[[6,6]]`, "a part knows the state before it")

	must(s.Fork(t.Context(), "a", savepoint.AtSeq(3), "b"))
	assert.Regexp(t, `"runs":\[\[.,4\]\].*"unread":0`, get(h, "find", "kind", "tables", "id", "b", "where", "pot=6").Body.String())
	assert.Regexp(t, `^{"machines":\[{"kind":"tables","id":"b"[^{]*$`, get(h, "machines", "where", "pot=6", "id", "b").Body.String())
	assert.NotContains(t, get(h, "machines", "where", "pot=6").Body.String(), `"id":"a"`)
}

func TestRecords(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 7)
	bet(t, s, "b", 2)
	h := inspect.Handler(db, inspect.Options{})
	for query, want := range map[string]string{
		"since|1h": "b2 b1 a7 a6 a5 a4 a3 a2 a1", "until|1h": "", "actor|player 1|tag|ranked|origin|user": "b2 a6 a4 a2", "from|play|to|over": "a6", "kind|tables|id|b|event|bet": "b2 b1",
		"event|fold": "", "tag|x": "", "origin|admin": "", "correlation|x": "",
	} {
		var got []string
		for next, more := "", true; more; more = next != "" {
			page := decodeResponse[struct {
				Records []struct {
					ID  string
					Seq int
				}
				Next string
			}](t, get(h, "records", append(strings.Split(query, "|"), "n", "2", "next", next)...))
			for _, r := range page.Records {
				got = append(got, fmt.Sprint(r.ID, r.Seq))
			}
			next = page.Next
		}
		assert.Equal(t, want, strings.Join(got, " "), query)
	}
	must(s.Save(t.Context(), "c", Table{Cards: []string{strings.Repeat("x", 9000)}}))
	assert.Contains(t, get(h, "records").Body.String(), `"large":true`)
	assert.Contains(t, get(h, "download").Body.String(), strings.Repeat("x", 9000))
}

func TestDownload(t *testing.T) {
	db, s := tables(t)
	const id = `../<b>"é;`
	bet(t, s, id, 300)
	must(s.Append(t.Context(), id, Bet{1}))
	bet(t, s, "other", 1)
	w := get(inspect.Handler(db, inspect.Options{}), "download", "kind", "tables", "id", id, "at", "3", "tag", "ranked")
	assert.Equal(t, "attachment; filename*=utf-8''____b__%C3%A9_.json", w.Header().Get("Content-Disposition"))
	file := decodeResponse[struct {
		Machine moment
		Records []struct{ Data Bet }
	}](t, w)
	assert.Equal(t, 6, file.Machine.State.Pot)
	require.Len(t, file.Records, 300)
	for i, r := range file.Records {
		require.Equal(t, i+1, r.Data.Chips)
	}
}

func TestDays(t *testing.T) {
	var hours atomic.Int64
	db := must(savepoint.Open(savepoint.Memory, &savepoint.Options{Now: func() time.Time { return time.Date(2020, 1, 1, int(hours.Load()), 0, 0, 0, time.UTC) }}))
	defer db.Close()
	s := must(savepoint.Register(db, savepoint.Kind[Table]{Name: "tables", Events: savepoint.Events[Table]{"bet": Bet{}}, Unrecorded: true}))
	h := inspect.Handler(db, inspect.Options{})
	assert.Contains(t, get(h, "days").Body.String(), `"days":[]`)
	for _, hour := range []int64{0, 1, 2, 52} {
		hours.Store(hour)
		bet(t, s, "a", 1)
		bet(t, s, "b", 1)
	}
	const first, third = `{"name":"2020-01-01","records":6,"p50":3600,"p95":3600}`, `{"name":"2020-01-03","records":2,"p50":180000,"p95":180000}`
	assert.Contains(t, get(h, "days", "all", "1").Body.String(), `"days":[`+first+","+third+"]")
	assert.Contains(t, get(h, "days", "all", "1", "since", "2020-01-02").Body.String(), `"days":[`+third+"]")
}

func TestDays_ReadsOnlyTheRequestedDays(t *testing.T) {
	var day, read atomic.Int64
	counting := faulty.ChangeItems(func(_ string, it *engine.Item) bool {
		if it.Part == engine.PartEvent {
			read.Add(1)
		}
		return false
	})
	db := must(savepoint.Open("", &savepoint.Options{
		Engine: faulty.NewMemory(counting),
		Now:    func() time.Time { return time.Date(2020, 1, int(day.Load()), 0, 0, 0, 0, time.UTC) },
	}))
	defer db.Close()
	s := must(savepoint.Register(db, savepoint.Kind[Table]{Name: "tables", Events: savepoint.Events[Table]{"bet": Bet{}}, Unrecorded: true}))
	for _, played := range []struct{ day, bets int }{{1, 1000}, {5, 3}, {2, 4}, {5, 2}} { // The clock is set back once.
		day.Store(int64(played.day))
		bet(t, s, "a", played.bets)
	}
	read.Store(0)
	w := get(inspect.Handler(db, inspect.Options{}), "days", "all", "1", "since", "2020-01-04")
	assert.Contains(t, w.Body.String(), `"days":[{"name":"2020-01-05","records":5,`)
	assert.Less(t, read.Load(), int64(50))
}

// A see function that modifies the state is reported, and does not affect the states after it.
func TestViews_Mutation(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 3)
	v := inspect.ViewOf(view.New(s, func(t *Table, _ string) int {
		t.Pot += 1000
		return t.Pot
	}), func(*Table) map[string]string { return map[string]string{"north": ""} })
	row := get(inspect.Handler(db, inspect.Options{Views: []inspect.View{v}}), "states", "kind", "tables", "id", "a", "as", "north", "at", "1", "n", "2")
	assert.Regexp(t, `"state":{"value":1001}.*"state":{"value":1003}`, row.Body.String())
	m := db.Stats().Mutations
	assert.Equal(t, []string{"the see function of a view", "a", "Pot"}, []string{m.Function, m.ID, m.Field})
}

// A function that modifies the state while it lists the players does not affect what they are shown.
func TestViews_ViewersMutation(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 3)
	v := inspect.ViewOf(view.New(s, func(t *Table, _ string) int { return t.Pot }), func(t *Table) map[string]string {
		t.Pot += 1000
		return map[string]string{"north": ""}
	})
	row := get(inspect.Handler(db, inspect.Options{Views: []inspect.View{v}}), "states", "kind", "tables", "id", "a", "as", "north", "at", "1", "n", "2")
	assert.Regexp(t, `"state":{"value":1}.*"state":{"value":3}`, row.Body.String())
}

func TestViews(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 3)
	v := inspect.ViewOf(view.New(s, func(t *Table, viewer string) int64 {
		if viewer != "secret key" {
			panic("who?")
		}
		return 1<<60 + int64(t.Pot)
	}), func(t *Table) map[string]string {
		_ = t.Cards[0] // panics before the first move
		return map[string]string{"north": "secret key", "south": ""}
	})
	h := inspect.Handler(db, inspect.Options{Views: []inspect.View{v}})
	shown := func(view string, query ...string) string {
		return get(h, view, append(query, "kind", "tables", "id", "a")...).Body.String()
	}
	row, compared := shown("states", "as", "north", "at", "1", "n", "2"), shown("machine", "as", "north", "from", "1")
	assert.Regexp(t, `"state":{"value":1152921504606846977}.*"state":{"value":1152921504606846979}`, row)
	assert.Contains(t, compared, `["value: 1152921504606846977 != 1152921504606846982"]`)
	assert.NotRegexp(t, "secret|card|Chips", row+compared)
	assert.NotContains(t, shown("timeline"), "secret")
	assert.Contains(t, shown("machine", "as", "south"), "panicked: who?")
	assert.Contains(t, shown("machine", "as", "west"), "has no view of move 3")
	assert.Contains(t, shown("machine", "at", "0"), `"Pot":0`)
	assert.Panics(t, func() { inspect.Handler(db, inspect.Options{Views: []inspect.View{v, v}}) })
}

func TestViews_NamesOutlastADeletion(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 3)
	v := inspect.ViewOf(view.New(s, func(*Table, string) int { return 0 }), func(t *Table) map[string]string {
		return map[string]string{fmt.Sprint("Ann ", t.Pot): "player 0", "guest": "secret"}
	})
	h := inspect.Handler(db, inspect.Options{Views: []inspect.View{v}})
	const want = `"players":{"player 0":"Ann 6"}`
	assert.Contains(t, get(h, "timeline", "kind", "tables", "id", "a").Body.String(), want)
	must(s.Delete(t.Context(), "a"))
	assert.Contains(t, get(h, "timeline", "kind", "tables", "id", "a").Body.String(), want)
}

// TestLongGame reads a game that is too long for one timeline, both as an outline and in detail. It
// also follows the game from a seq that is too far behind, and from one beyond its head.
func TestLongGame(t *testing.T) {
	t.Parallel()
	db, s := tables(t)
	longGame(t, s, 10_400)
	h := inspect.Handler(db, inspect.Options{})
	for query, want := range map[[2]string][2]uint64{{}: {401, 10_400}, {"around", "7"}: {1, 10_000}, {"around", "5100"}: {101, 10_100}, {"after", "10300"}: {10_301, 10_400}} {
		line := decodeResponse[struct {
			Runs    [][2]uint64
			Outline []int
		}](t, get(h, "timeline", "kind", "tables", "id", "a", query[0], query[1]))
		assert.Equal(t, [][2]uint64{want}, line.Runs, query)
		require.Len(t, line.Outline, 200)
		assert.Equal(t, []int{0, 1}, line.Outline[99:101])
	}
	server := httptest.NewServer(h)
	defer server.Close()
	server.Client().Timeout = time.Minute
	for i, after := range []string{"1", "20000"} {
		r := must(server.Client().Get(inspect.URL(server.URL + "/follow?kind=tables&id=a&after=" + after)))
		defer r.Body.Close()
		lines := bufio.NewReader(r.Body)
		line := func() string { return must(lines.ReadString('\n')) }
		for line() != "event: reset\n" {
			continue
		}
		assert.Equal(t, fmt.Sprintln("data:", 10_400+i), line())
		bet(t, s, "a", 1)
		for line() != "event: records\n" {
			continue
		}
		assert.Contains(t, line(), fmt.Sprintf(`"runs":[[%d,%[1]d]]`, 10_401+i))
	}
}

// TestLive opens two pages. Each must receive samples, and a machine that is created later.
func TestLive(t *testing.T) {
	t.Parallel()
	db, s := tables(t)
	for i := range 1001 { // so many that the latest machines are found through their records
		s.Go(t.Context(), fmt.Sprint(i), Bet{})
	}
	server := httptest.NewServer(inspect.Handler(db, inspect.Options{}))
	defer server.Close()
	server.Client().Timeout = time.Minute
	pages := []*http.Response{must(server.Client().Get(inspect.URL(server.URL + "/live"))), must(server.Client().Get(inspect.URL(server.URL + "/live")))}
	bet(t, s, "later", 1)
	for _, r := range pages {
		defer r.Body.Close()
		lines, heard := bufio.NewScanner(r.Body), ""
		for !strings.Contains(heard, "event: sample") || !strings.Contains(heard, `"id":"later"`) {
			require.True(t, lines.Scan(), "%v after %s", lines.Err(), heard)
			heard += lines.Text()
		}
	}
}

func TestHandler_BadAddresses(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 1)
	h := inspect.Handler(db, inspect.Options{Allow: func(*http.Request) bool { return true }})
	for address, want := range map[string]string{
		"records?id=a": "requires a kind", "records?origin=<b>": "use user", "records?n=1001": "1 to 1000", "records?since=noon": "since:", "records?since=1h&until=2h": "swap",
		"records?next=x": "cursor", "records?actor=%zz": "%25", "download?kind=tables&id=b": "not found", "download?as=north": "omit the parameter as", "days?kind=x": "unknown kind",
		"machines?where=pot": "needs a value", "find?where==": "not a condition", "find?kind=tables&id=%00": "not found", "timeline?around=-1": "record number", "quarantine": "not found",
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/"+address, nil))
		assert.Equal(t, 4, w.Code/100, address)
		assert.Equal(t, "application/json", w.Header().Get("Content-Type"), address)
		assert.Contains(t, w.Body.String(), want, address)
	}
}
