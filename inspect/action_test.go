//go:build slow

package inspect_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/report"
)

func operator(*http.Request) (string, bool) { return "operator", true }

// post sends the fields of an action as the page does. The action applies to machine "a" unless the
// fields name another.
func post(h http.Handler, fields string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodPost, inspect.URL("http://localhost/x/action"), strings.NewReader(`{"kind":"tables","id":"a",`+fields+`}`))
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

type outcome struct {
	Text        string
	Warning     string
	Differences []string
	Head        uint64
}

// everything returns what the page shows for all records, and for the snapshots of machine "a".
func everything(db *savepoint.DB) string {
	h := inspect.Handler(db, inspect.Options{})
	return get(h, "download").Body.String() + get(h, "timeline", "kind", "tables", "id", "a").Body.String()
}

// program opens a file as an application that uses event for its bets. It takes no snapshots.
func program(t testing.TB, path string, event savepoint.Event[Table]) (*savepoint.Store[Table], http.Handler) {
	db := must(savepoint.Open(path, &savepoint.Options{Strategy: savepoint.EventSourced}))
	t.Cleanup(func() { _ = db.Close() })
	return must(savepoint.Register(db, savepoint.Kind[Table]{Name: "tables", Events: savepoint.Events[Table]{"bet": event}, Unrecorded: true})), inspect.Handler(db, inspect.Options{Actions: operator})
}

func TestAction_RevertOfOneSideNeedsTakeBack(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 1)
	require.NoError(t, db.Update(t.Context(), func(tx *savepoint.Tx) error {
		return errors.Join(must(s.In(tx, "a")).Append(Bet{1}), must(s.In(tx, "b")).Append(Bet{1}))
	}))
	bet(t, s, "a", 1)
	h := inspect.Handler(db, inspect.Options{Actions: operator})
	warning := func(fields string) string {
		return decodeResponse[outcome](t, post(h, `"action":"revert",`+fields)).Warning
	}
	const want = "1 record of a transaction with other machines, including tables/b"
	assert.Empty(t, warning(`"at":2,"dry_run":true`))
	assert.Contains(t, warning(`"at":1,"dry_run":true`), want)
	assert.Contains(t, post(h, `"action":"revert","at":1,"head":3,"reason":"why"`).Body.String(), "nothing was changed")
	assert.Contains(t, warning(`"at":1,"head":3,"reason":"why","take_back":true`), want)
}

func TestAction_Each(t *testing.T) {
	for _, c := range []struct {
		fields, would, id, stored string
		pot                       int
	}{
		{`"action":"snapshot"`, "move 4", "a", `"reasons":{"4":"<why> \(operator\)"}`, 10},
		{`"action":"rebuild"`, "stays the same", "a", `"reasons":{"4":"rebuilt: <why> \(operator\)"}`, 10},
		{`"action":"fork","at":2,"new_id":"b"`, `"b"`, "b", `"actor":"operator".*"reason":"forked","because":"<why>"`, 3},
		{`"action":"revert","at":2,"head":4`, "moves 3 to 4", "a", `"actor":"operator".*"reason":"restored","because":"<why>"`, 3},
		{`"action":"mark","at":2`, "move 2", "a", `"actor":"operator","origin":"admin".*"marked":2,"error":"<why>"`, 10},
	} {
		db, s := tables(t)
		bet(t, s, "a", 4)
		h, before := inspect.Handler(db, inspect.Options{Actions: operator}), everything(db)
		assert.Contains(t, decodeResponse[outcome](t, post(h, c.fields+`,"dry_run":true`)).Text, c.would)
		assert.Contains(t, post(h, c.fields+`,"reason":" "`).Body.String(), "the reason is missing")
		assert.Equal(t, before, everything(db), c.fields)
		decodeResponse[outcome](t, post(h, c.fields+`,"reason":"<why>"`))
		assert.Regexp(t, c.stored, everything(db))
		assert.Equal(t, c.pot, must(s.Load(t.Context(), c.id)).Value.Pot, c.fields)
	}
}

func TestAction_SnapshotTwice(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 1)
	for _, reason := range []string{"one", "two"} {
		decodeResponse[outcome](t, post(inspect.Handler(db, inspect.Options{Actions: operator}), `"action":"snapshot","reason":"`+reason+`"`))
	}
	assert.Contains(t, everything(db), "one (operator); two (operator)")
}

func TestAction_Refused(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 4)
	h, before := inspect.Handler(db, inspect.Options{Actions: operator}), everything(db)
	const mark = `"action":"mark","at":1,"reason":"x"`
	for _, o := range []inspect.Options{{}, {Actions: func(*http.Request) (string, bool) { return "guest", false }}, {Actions: operator, Allow: func(*http.Request) bool { return false }}} {
		assert.Equal(t, http.StatusForbidden, post(inspect.Handler(db, o), mark).Code)
		assert.NotContains(t, get(inspect.Handler(db, o), "").Body.String(), `"actions"`)
	}
	assert.Contains(t, get(h, "").Body.String(), `"actions":true`)
	assert.Equal(t, http.StatusMethodNotAllowed, get(h, "action").Code)
	for _, headers := range [][]string{{"Origin", "http://localhost:81"}, {"Origin", "null"}, {"Sec-Fetch-Site", "same-site", "Sec-Fetch-Mode", "navigate"}} {
		assert.Equal(t, http.StatusForbidden, post(h, mark, headers...).Code, headers)
	}
	for _, form := range []string{"", "text/plain", "application/x-www-form-urlencoded", "multipart/form-data"} {
		assert.Equal(t, http.StatusUnsupportedMediaType, post(h, mark, "Content-Type", form).Code, form)
	}
	for fields, want := range map[string]string{
		`"action":"purge"`: "use one of", `"dryrun":true`: "unknown field", `"at":0`: "from 1 to 4", `"at":5`: "from 1 to 4", `"id":"b"`: "not found", `"at":1}{`: "one action per request",
		`"at":1},"dry_run":true`:               "one action per request",
		`"at":1}},"dry_run":true`:              "one action per request",
		`"at":1}` + strings.Repeat(" ", 1<<15): "one action per request",
		`"action":"snapshot"`:                  "omit the parameter at", `"action":"revert"`: "head is missing", `"action":"revert","head":3`: "advanced to move 4",
		`"action":"fork"`: "the new id", `"action":"fork","new_id":"a"`: "choose another id",
		`"reason":"` + strings.Repeat("x", 1001) + `"`: "at most 1000", `"id":"` + strings.Repeat("x", 1<<15) + `"`: "too large",
	} {
		w := post(h, mark+","+fields)
		assert.Equal(t, 4, w.Code/100, want)
		assert.Contains(t, w.Body.String(), want)
	}
	assert.Equal(t, http.StatusNotImplemented, post(h, `"action":"backup","dry_run":true`).Code, "in memory")
	assert.Equal(t, before, everything(db))
}

func TestAction_Backup(t *testing.T) {
	s, _ := program(t, filepath.Join(t.TempDir(), "a.db"), Bet{})
	bet(t, s, "a", 2)
	dir := filepath.Join(t.TempDir(), "backups")
	h := inspect.Handler(s.DB(), inspect.Options{Actions: operator, BackupDirectory: dir})
	assert.Contains(t, post(h, `"action":"backup","dry_run":true`).Body.String(), "create the directory")
	require.NoError(t, os.Mkdir(dir, 0o700))
	assert.Contains(t, decodeResponse[outcome](t, post(h, `"action":"backup","dry_run":true`)).Text, dir)
	assert.Empty(t, must(os.ReadDir(dir)))
	done := decodeResponse[outcome](t, post(h, `"action":"backup","reason":"before the update"`))
	copies := must(filepath.Glob(filepath.Join(dir, "a.db.*.backup")))
	require.Len(t, copies, 1)
	assert.Contains(t, done.Text, copies[0])
	assert.Equal(t, "before the update (operator)\n", string(must(os.ReadFile(copies[0]+".txt"))))
	restored, _ := program(t, copies[0], Bet{})
	assert.Equal(t, 3, must(restored.Load(t.Context(), "a")).Value.Pot)
}

// laterBet is Bet in a later version of the application, which counts chips twice and cannot apply
// a bet of 5.
type laterBet Bet

func (e laterBet) Apply(t *Table, m savepoint.Meta) error {
	if e.Chips == 5 {
		return errors.New("no fives")
	}
	t.Pot += e.Chips
	return Bet(e).Apply(t, m)
}

func TestAction_Rebuild(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.db")
	s, _ := program(t, path, Bet{})
	bet(t, s, "a", 2)
	must(s.Snapshot(t.Context(), "a"))
	require.NoError(t, s.DB().Close())
	s, h := program(t, path, laterBet{})
	assert.Equal(t, []string{"Pot: 3 != 6"}, decodeResponse[outcome](t, post(h, `"action":"rebuild","dry_run":true`)).Differences)
	assert.Equal(t, 3, must(s.Load(t.Context(), "a")).Value.Pot)
	decodeResponse[outcome](t, post(h, `"action":"rebuild","reason":"new rules"`))
	assert.Equal(t, 6, must(s.Load(t.Context(), "a")).Value.Pot)
	assert.Regexp(t, `"actor":"operator".*"because":"new rules"`, everything(s.DB()))
}

// TestQuarantine reads the report for a game that the application cannot replay, rolls the game
// back to its last good record, and searches across the discarded records.
func TestQuarantine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.db")
	s, _ := program(t, path, Bet{})
	bet(t, s, "a", 7)
	require.NoError(t, s.DB().Close())
	_, h := program(t, path, laterBet{})
	diagnosis := func() string {
		return string(decodeResponse[json.RawMessage](t, get(h, "quarantine", "kind", "tables", "id", "a")))
	}
	assert.Regexp(t, `no fives.*"head":7,"good":4,"intact":3`, diagnosis())
	assert.Contains(t, get(h, "machines", "where", "pot>0").Body.String(), `"unread":1`)

	assert.EqualValues(t, 7, decodeResponse[outcome](t, post(h, `"action":"revert","at":4,"dry_run":true`)).Head)
	decodeResponse[outcome](t, post(h, `"action":"revert","at":4,"head":7,"reason":"x"`))
	assert.Equal(t, "{}", diagnosis())
	f := find(t, h, "where", "pot=20")
	assert.Equal(t, []uint64{8}, f.moves, "the pot after record 4 was played by other rules")
	assert.Equal(t, 7, f.unread)
}

func TestQuarantine_NamesTheLastValidState(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.db")
	s, _ := program(t, path, Bet{})
	bet(t, s, "a", 6)
	require.NoError(t, s.DB().Close())
	db := must(savepoint.Open(path, &savepoint.Options{Strategy: savepoint.EventSourced}))
	defer db.Close()
	must(savepoint.Register(db, savepoint.Kind[Table]{
		Name:       "tables",
		Events:     savepoint.Events[Table]{"bet": Bet{}},
		Unrecorded: true,
		Validate: func(table *Table) error {
			if table.Pot > 1+2+3 {
				return errors.New("the pot is too large")
			}
			return nil
		},
	}))
	page := get(inspect.Handler(db, inspect.Options{}), "quarantine", "kind", "tables", "id", "a")
	assert.Contains(t, page.Body.String(), `"head":6,"good":3,"intact":3`)
}

// TestHooks checks that the findings of the application's hooks are shown in the overview, and
// before a game is rolled back.
func TestHooks(t *testing.T) {
	db := must(savepoint.Open(savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{{
		Health: func() []report.HealthReason {
			return []report.HealthReason{{Status: report.Degraded, What: "rules", Text: "a breaks a rule"}}
		},
		Violations: func(savepoint.State[savepoint.Doc]) []string { return []string{"Pot is even"} },
	}}}))
	defer db.Close()
	bet(t, must(savepoint.Register(db, savepoint.Kind[Table]{Name: "tables", Events: savepoint.Events[Table]{"bet": Bet{}}, Unrecorded: true})), "a", 2)
	h := inspect.Handler(db, inspect.Options{Actions: operator})
	assert.Contains(t, get(h, "").Body.String(), `{"status":"degraded","what":"rules","text":"a breaks a rule"}`)
	assert.Contains(t, decodeResponse[outcome](t, post(h, `"action":"revert","at":1,"dry_run":true`)).Text, "breaks the rule that Pot is even")
}

// TestAction_StatesOnly acts on a kind that stores no records. Either the reason is stored in a
// snapshot, or the preview rejects the action.
func TestAction_StatesOnly(t *testing.T) {
	db := must(savepoint.Open(savepoint.Memory, &savepoint.Options{Strategy: savepoint.SnapshotOnly}))
	defer db.Close()
	s := must(savepoint.Register(db, savepoint.Kind[Table]{Name: "tables", Events: savepoint.Events[Table]{"bet": Bet{}}, Unrecorded: true}))
	bet(t, s, "a", 3)
	h := inspect.Handler(db, inspect.Options{Actions: operator})
	for id, fields := range map[string]string{"a": `"action":"revert","at":2,"head":3`, "b": `"action":"fork","at":2,"new_id":"b"`} {
		decodeResponse[outcome](t, post(h, fields+`,"reason":"why"`))
		assert.Contains(t, get(h, "timeline", "kind", "tables", "id", id).Body.String(), "why (operator)", fields)
	}
	for _, fields := range []string{`"action":"mark","at":2`, `"action":"rebuild"`} {
		assert.Equal(t, http.StatusNotImplemented, post(h, fields+`,"dry_run":true`).Code, fields)
	}
}

func TestToken_IsNeverStored(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 2)
	h := inspect.Handler(db, inspect.Options{Actions: func(r *http.Request) (string, bool) { return r.URL.String(), true }})
	for _, action := range []string{`"snapshot"`, `"mark","at":1`, `"fork","at":1,"new_id":"b"`} {
		decodeResponse[outcome](t, post(h, fmt.Sprintf(`"action":%s,"reason":"see %s"`, action, inspect.URL("http://localhost/"))))
	}
	var stored string
	for _, id := range []string{"a", "b"} {
		for r, err := range s.Events(t.Context(), id, savepoint.EventRange{}) {
			require.NoError(t, err)
			stored += fmt.Sprintf("%+v", r)
		}
		for snapshot, err := range db.Snapshots(t.Context(), "tables", id, savepoint.SnapshotRange{}) {
			require.NoError(t, err)
			stored += snapshot.Reason
		}
	}
	assert.Contains(t, stored, "see http://localhost/")
	assert.NotContains(t, stored, token)
}
