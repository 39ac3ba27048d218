package inspect_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// Table is the state of a game.
type Table struct {
	Phase string
	Pot   int
	Cards []string
}

// Bet is an event of Table.
type Bet struct{ Chips int }

// Apply implements savepoint.Event.
func (e Bet) Apply(t *Table, _ savepoint.Meta) error {
	t.Pot, t.Cards = t.Pot+e.Chips, append(t.Cards, fmt.Sprint("card ", e.Chips))
	t.Cards = t.Cards[max(0, len(t.Cards)-8):]
	if t.Phase = "play"; t.Pot > 20 {
		t.Phase = "over"
	}
	return nil
}

func tables(t testing.TB) (*savepoint.DB, *savepoint.Store[Table]) {
	return tablesIn(t, savepoint.Memory)
}

func tablesIn(t testing.TB, path string) (*savepoint.DB, *savepoint.Store[Table]) {
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	s, err := savepoint.Register(db, savepoint.Kind[Table]{Name: "tables", Events: savepoint.Events[Table]{"bet": Bet{}}, Unrecorded: true, Phase: func(t *Table) string { return t.Phase }})
	require.NoError(t, err)
	return db, s
}

func bet(t testing.TB, s *savepoint.Store[Table], id string, n int) {
	for i := range n {
		_, err := s.Append(context.Background(), id, Bet{i + 1}, savepoint.By(fmt.Sprint("player ", i%2)), savepoint.Tag("ranked"))
		require.NoError(t, err)
	}
}

// get returns a handler's response to a request with the token.
func get(h http.Handler, view string, query ...string) *httptest.ResponseRecorder {
	q := url.Values{}
	for i := 0; i < len(query); i += 2 {
		q.Set(query[i], query[i+1])
	}
	r := httptest.NewRequest(http.MethodGet, inspect.URL("http://localhost/debug/savepoint/"+view+"?"+q.Encode()), nil)
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func decodeResponse[T any](t testing.TB, w *httptest.ResponseRecorder) (v T) {
	t.Helper()
	require.Equal(t, http.StatusOK, w.Code, w.Body)
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &v), w.Body)
	return v
}

type moment struct {
	Seq         uint64
	Phase       string
	State       Table
	Record      struct{ Event, Actor string }
	Differences []string
	Problem     string
}

func TestMachine_EachMoment(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a/..", 8)
	h := inspect.Handler(db, inspect.Options{})
	row := decodeResponse[struct{ States []moment }](t, get(h, "states", "kind", "tables", "id", "a/..", "at", "0", "n", "100")).States
	require.Len(t, row, 9)
	for seq := range uint64(9) {
		want, err := s.At(t.Context(), "a/..", savepoint.AtSeq(seq))
		require.NoError(t, err)
		one := decodeResponse[moment](t, get(h, "machine", "kind", "tables", "id", "a/..", "at", fmt.Sprint(seq)))
		assert.Equal(t, want.Value, one.State)
		assert.Equal(t, want.Phase, one.Phase)
		assert.Equal(t, one, row[seq])
	}
	last := decodeResponse[moment](t, get(h, "machine", "kind", "tables", "id", "a/..", "from", "7"))
	assert.Equal(t, "bet", last.Record.Event)
	assert.Equal(t, "player 1", last.Record.Actor)
	assert.Len(t, last.Differences, 2)
}

// TestMachine_AtTime checks that times are parsed as people type them into a URL, and that the
// response reports the point in time that was used.
func TestMachine_AtTime(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 2)
	h := inspect.Handler(db, inspect.Options{})
	now := time.Now().Truncate(time.Microsecond).UTC()
	for _, at := range []string{now.Format(time.RFC3339Nano), now.Format("15:04:05.000000"), now.Add(time.Hour).Format("2006-01-02T15:04:05.000000") + " 01:00"} {
		one := decodeResponse[struct {
			Seq uint64
			At  time.Time
		}](t, get(h, "machine", "kind", "tables", "id", "a", "at", at))
		assert.EqualValues(t, 2, one.Seq, at)
		assert.Equal(t, now, one.At, at)
		assert.Contains(t, get(h, "states", "kind", "tables", "id", "a", "at", at).Body.String(), `],"at":"`+now.Format(time.RFC3339Nano)+`"}`)
	}
}

func TestMachine_Errors(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 2)
	h := inspect.Handler(db, inspect.Options{})
	for _, c := range []struct {
		id, at string
		want   int
	}{{"b", "", http.StatusNotFound}, {"a", "3", http.StatusNotFound}, {"a", "noon", http.StatusBadRequest}, {"a", "2999-01-01", http.StatusBadRequest}, {"a", "1d", http.StatusNotFound}, {"", "", http.StatusBadRequest}} {
		w := get(h, "machine", "kind", "tables", "id", c.id, "at", c.at)
		assert.Equal(t, c.want, w.Code, "%+v: %s", c, w.Body)
		assert.Contains(t, w.Body.String(), `{"error":`)
	}
	assert.Equal(t, http.StatusNotFound, get(h, "follow", "kind", "tables", "id", "b", "after", "0").Code)
}

func TestTimeline(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 8)
	_, err := s.Snapshot(t.Context(), "a")
	require.NoError(t, err)
	_, err = s.Mark(t.Context(), "a", 3, errors.New("too much"))
	require.NoError(t, err)
	line := decodeResponse[struct {
		Events, Actors, Phases []string
		Runs                   [][2]uint64
		Event, Phase           []int
		Snapshots              []uint64
		Marks                  []struct{ Marked uint64 }
	}](t, get(inspect.Handler(db, inspect.Options{}), "timeline", "kind", "tables", "id", "a"))
	assert.Equal(t, [][2]uint64{{1, 9}}, line.Runs)
	assert.Equal(t, []string{"bet", "(marked)"}, line.Events)
	assert.Equal(t, []string{"play", "over"}, line.Phases)
	assert.Equal(t, []int{0, 0, 0, 0, 0, 1, 1, 1, 1}, line.Phase)
	assert.Contains(t, line.Snapshots, uint64(8))
	assert.Equal(t, uint64(3), line.Marks[0].Marked)
}

// TestMachines_Pages checks that paging returns each machine exactly once, for any query.
func TestMachines_Pages(t *testing.T) {
	db, s := tables(t)
	for i := range 60 {
		bet(t, s, fmt.Sprintf("m%02d", i), 1+i%8)
	}
	h := inspect.Handler(db, inspect.Options{})
	for _, c := range []struct {
		query []string
		want  int
	}{{nil, 60}, {[]string{"id", "m1"}, 10}, {[]string{"phase", "over"}, 21}, {[]string{"id", "m1", "phase", "over"}, 3}, {[]string{"idle", "1h"}, 0}, {[]string{"within", "1h"}, 60}} {
		seen, next := map[string]bool{}, ""
		for range 100 {
			page := decodeResponse[struct {
				Machines []struct{ ID string }
				Next     string
			}](t, get(h, "machines", append(c.query, "n", "7", "next", next)...))
			for _, m := range page.Machines {
				assert.False(t, seen[m.ID], "%s came twice", m.ID)
				seen[m.ID] = true
			}
			if next = page.Next; next == "" {
				break
			}
		}
		assert.Len(t, seen, c.want, "%v", c.query)
	}
}

func TestHandler_ReadsOnly(t *testing.T) {
	db, _ := tables(t)
	for _, method := range []string{http.MethodPost, http.MethodPut, http.MethodDelete, http.MethodPatch} {
		r := httptest.NewRequest(method, inspect.URL("/x/"), nil)
		w := httptest.NewRecorder()
		inspect.Handler(db, inspect.Options{}).ServeHTTP(w, r)
		assert.Equal(t, http.StatusMethodNotAllowed, w.Code)
	}
}

// TestHandler_Mounted follows the streams of a handler that is mounted under a path.
func TestHandler_Mounted(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 3)
	mux := http.NewServeMux()
	mux.Handle("/debug/savepoint/", inspect.Handler(db, inspect.Options{}))
	server := httptest.NewServer(mux)
	defer server.Close()
	for view, want := range map[string]string{"live": "event: overview", "follow?kind=tables&id=a&after=1": "event: records"} {
		ctx, cancel := context.WithCancel(t.Context())
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, inspect.URL(server.URL+"/debug/savepoint/"+view), nil)
		require.NoError(t, err)
		response, err := server.Client().Do(r)
		require.NoError(t, err)
		lines := bufio.NewScanner(response.Body)
		for lines.Text() != want {
			require.True(t, lines.Scan(), "%s: %v", want, lines.Err())
		}
		cancel()
		response.Body.Close()
	}
}

// TestHandler_Shutdown keeps pages open while their server shuts down. Shutdown waits for all
// requests, so the streams must end by themselves.
func TestHandler_Shutdown(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 3)
	h := inspect.Handler(db, inspect.Options{})
	for _, view := range []string{"live", "follow?kind=tables&id=a&after=1"} {
		server := httptest.NewServer(h)
		defer server.Close()
		r, err := server.Client().Get(inspect.URL(server.URL + "/" + view))
		require.NoError(t, err)
		defer r.Body.Close()
		_, err = bufio.NewReader(r.Body).ReadString('\n')
		require.NoError(t, err)
		ctx := long.Context(t)
		assert.NoError(t, server.Config.Shutdown(ctx), view)
		assert.NoError(t, server.Config.Shutdown(ctx), "twice")
	}
}

// TestHandler_Closed follows a machine until its database is closed.
func TestHandler_Closed(t *testing.T) {
	t.Parallel()
	db, s := tables(t)
	bet(t, s, "a", 3)
	server := httptest.NewServer(inspect.Handler(db, inspect.Options{}))
	defer server.Close()
	for _, view := range []string{"live", "follow?kind=tables&id=a&after=1"} {
		r, err := server.Client().Get(inspect.URL(server.URL + "/" + view))
		require.NoError(t, err)
		defer r.Body.Close()
		lines := bufio.NewReader(r.Body)
		_, err = lines.ReadString('\n')
		require.NoError(t, err)
		defer func() { _, err := io.Copy(io.Discard, lines); assert.NoError(t, err, view) }()
	}
	require.NoError(t, db.Close())
	for _, view := range []string{"", "live", "follow"} {
		assert.Equal(t, http.StatusServiceUnavailable, get(inspect.Handler(db, inspect.Options{}), view, "kind", "tables", "id", "a", "after", "1").Code, view)
	}
}

// TestPage_Closed checks that the page's files neither refer to another host nor turn strings into
// markup.
func TestPage_Closed(t *testing.T) {
	require.NoError(t, fs.WalkDir(os.DirFS("page"), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile("page/" + path)
		text := strings.ReplaceAll(string(b), "http://www.w3.org/2000/svg", "")
		for _, never := range []string{"http:", "https:", "//cdn", "innerHTML", "outerHTML", "insertAdjacent", "document.write", "eval(", "new Function", "@import"} {
			assert.NotContains(t, text, never, path)
		}
		return err
	}))
}

// TestHandler_OtherFiles shows machines that store only states, and machines in a file that hides
// their IDs.
func TestHandler_OtherFiles(t *testing.T) {
	keys := filepath.Join(t.TempDir(), "keys")
	require.NoError(t, os.WriteFile(keys, fmt.Appendf(nil, "1 %064x\n", 7), 0o600))
	for name, o := range map[string]*savepoint.Options{"states only": {Strategy: savepoint.SnapshotOnly}, "hidden ids": {HideIDs: true, Encryption: encryption.File(keys)}} {
		t.Run(name, func(t *testing.T) {
			db, err := savepoint.Open(filepath.Join(t.TempDir(), "a.db"), o)
			require.NoError(t, err)
			defer db.Close()
			s, err := savepoint.Register(db, document.Kind("docs"))
			require.NoError(t, err)
			for i := range 3 {
				_, err := s.Save(t.Context(), "one", savepoint.Doc{"n": int64(i)})
				require.NoError(t, err)
			}
			h := inspect.Handler(db, inspect.Options{})
			assert.Contains(t, get(h, "machines").Body.String(), `"id":"one"`)
			assert.Contains(t, get(h, "machines", "id", "one").Body.String(), `"id":"one"`)
			line := decodeResponse[struct {
				Runs      [][2]uint64
				Snapshots []uint64
			}](t, get(h, "timeline", "kind", "docs", "id", "one"))
			assert.True(t, slices.Contains(line.Snapshots, 3) || slices.Contains(line.Runs, [2]uint64{1, 3}), "%+v", line)
			assert.Contains(t, get(h, "states", "kind", "docs", "id", "one", "at", "3").Body.String(), `"state":{"n":2}`)
		})
	}
}

// zone is a state whose fields are not declared in alphabetical order.
type zone struct {
	Size  int64
	Edge  struct{ Y, X int }
	Area  map[string]int
	Built []built
}

type built struct{ What, By string }

func (e built) Apply(z *zone, _ savepoint.Meta) error {
	z.Built, z.Size = append(z.Built, e), 1<<60+1
	return nil
}

// TestMachine_Order checks that states and events show their fields in declaration order, and
// numbers with all their digits, even if the types are not registered.
func TestMachine_Order(t *testing.T) {
	path := filepath.Join(t.TempDir(), "zones.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s, err := savepoint.Register(db, savepoint.Kind[zone]{Name: "zone", Events: savepoint.Events[zone]{"built": built{}}, Unrecorded: true})
	require.NoError(t, err)
	_, err = s.Append(t.Context(), "a", built{"wall", "ann"})
	require.NoError(t, err)
	shown := func() string {
		return get(inspect.Handler(db, inspect.Options{}), "machine", "kind", "zone", "id", "a").Body.String()
	}
	const event, state = `"data":{"What":"wall","By":"ann"}`, `"state":{"Size":1152921504606846977,"Edge":{"Y":0,"X":0},"Area":null,"Built":[{"What":"wall","By":"ann"}]}`
	assert.Contains(t, shown(), event)
	assert.Contains(t, shown(), state)
	require.NoError(t, db.Close())
	db, err = savepoint.Open(path, nil)
	require.NoError(t, err)
	defer db.Close()
	assert.Contains(t, shown(), event)
	assert.Contains(t, shown(), state, "the snapshot of Close")
}
