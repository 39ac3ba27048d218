package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
	"github.com/liap-tui/savepoint/examples/liaptui/web"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// tables serves tables for people from an in-memory database.
func tables(t *testing.T, clock web.Clock) (address string, games *savepoint.Store[game.Game]) {
	t.Helper()
	return tablesUntil(t, clock, func(*game.Game) bool { return false })
}

// tablesUntil is like tables, but the clock makes no move in a game that satisfies stop.
func tablesUntil(t *testing.T, clock web.Clock, stop func(*game.Game) bool) (address string, games *savepoint.Store[game.Game]) {
	t.Helper()
	db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	require.NoError(t, err)
	kind := stored.Kind()
	timer := clock.Timer(db)
	kind.Timer = func(s *savepoint.State[game.Game]) (time.Time, savepoint.Event[game.Game]) {
		if stop(&s.Value) {
			return time.Time{}, nil
		}
		return timer(s)
	}
	games, err = savepoint.Register(db, kind)
	require.NoError(t, err)
	ended := make(chan error)
	go func() { ended <- games.RunTimers(t.Context()) }()
	server := httptest.NewServer(web.Handler(games, clock, ""))
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
		<-ended
		assert.NoError(t, db.Close())
	})
	return server.URL + "/", games
}

// TestPeople_Kill plays a full game against three bots, and kills the server on the player's turn.
// The player resumes from the same point, and a move sent while the server is down is applied once.
func TestPeople_Kill(t *testing.T) {
	long.Sweep(t)
	t.Parallel()
	path := file(t)
	self, err := os.Executable()
	require.NoError(t, err)
	serve := func(at string) (*exec.Cmd, string) {
		cmd := exec.Command(self, "-db", path, "-tables", "1", "-games", "1", "-pace", "0", "-turn", "1m", "-http", at)
		cmd.Env = append(os.Environ(), childEnv+"=main")
		var out output
		cmd.Stdout, cmd.Stderr = &out, os.Stderr
		require.NoError(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
		printed := regexp.MustCompile(`(?m)^play at (http://(\S+)/)\?`)
		require.Eventually(t, func() bool { return printed.MatchString(out.String()) }, time.Minute, time.Millisecond)
		return cmd, printed.FindStringSubmatch(out.String())[1]
	}
	server, address := serve("localhost:0")
	ann := newVisitor(t, address)
	ann.must("new", map[string]any{"Name": "Ann", "Bots": true})
	moves, killed := 0, false
	over := func(m *seen) bool { return m.Phase == game.GameOver }
	m := ann.play(over, func(m *seen, what string, how map[string]any) {
		moves++
		if killed || m.Phase != game.Turn || len(m.Hand) == game.HandSize {
			ann.must(what, how)
			return
		}
		killed = true
		require.NoError(t, server.Process.Kill())
		_ = server.Wait()
		go serve(strings.TrimSuffix(strings.TrimPrefix(address, "http://"), "/"))
		ann.must(what, how)
		ann.must(what, how) // as if the response had been lost
		now := ann.watch(func(*seen) bool { return true })
		assert.NotEqual(t, m.Step, now.Step)
		assert.Len(t, now.Hand, len(m.Hand)-len(how["Pieces"].([]game.Piece)))
	})
	assert.True(t, killed)
	assert.Greater(t, moves, 20)
	assert.NotEmpty(t, m.Winners)
	assert.Equal(t, "Ann", m.Seats[m.You].Name)
	assert.Zero(t, m.Seats[m.You].Missed)
}

// TestPeople_HiddenHands examines all the JSON that the players and a spectator receive during a
// round.
func TestPeople_HiddenHands(t *testing.T) {
	t.Parallel()
	address, games := tables(t, web.Clock{Turn: time.Minute})
	ann, ben, eve := newVisitor(t, address), newVisitor(t, address), newVisitor(t, address)
	ann.must("new", map[string]any{"Name": "Ann"})
	ben.table, eve.table = ann.table, ann.table
	ben.must("sit", map[string]any{"Name": "Ben"})
	ann.must("bots", nil)

	var all sync.WaitGroup
	type moment struct{ round, multiplier, held int } // determines all hands
	type sent struct {
		you  int
		at   moment
		text []byte
	}
	var texts [3][]sent
	for i, v := range []*visitor{ann, ben, eve} {
		v.heard = func(text []byte, m *seen) {
			at := moment{round: m.Round, multiplier: m.Multiplier}
			for _, s := range m.Seats {
				at.held += s.Pieces
			}
			texts[i] = append(texts[i], sent{m.You, at, slices.Clone(text)})
		}
		all.Go(func() {
			v.play(func(m *seen) bool { return m.Round == 2 }, func(_ *seen, what string, how map[string]any) { v.must(what, how) })
		})
	}
	all.Wait()

	hands := map[moment][game.Seats][]game.Piece{}
	keys := map[string]bool{}
	g := game.New()
	for r, err := range games.Events(t.Context(), ann.table, savepoint.EventRange{}) {
		require.NoError(t, err)
		require.NoError(t, r.Event.Apply(&g, r.Meta))
		var now [game.Seats][]game.Piece
		at := moment{round: g.Round, multiplier: g.Multiplier}
		for i, p := range g.Players {
			now[i] = slices.Clone(p.Hand)
			at.held += len(p.Hand)
		}
		for _, p := range g.People {
			keys[p.Key] = true
		}
		hands[at] = now
	}
	require.Len(t, keys, 2)
	lists := 0
	for i, v := range []int{0, 1, game.NoSeat} {
		assert.NotEmpty(t, texts[i])
		for _, s := range texts[i] {
			require.Equal(t, v, s.you)
			require.Contains(t, hands, s.at)
			for key := range keys {
				require.NotContains(t, string(s.text), key)
			}
			eachList(t, s.text, func(list []int) {
				lists++
				for seat, hand := range hands[s.at] {
					if seat != v && len(hand) > 3 { // Smaller hands may match by chance.
						require.NotEqual(t, fmt.Sprint(hand), fmt.Sprint(list), "%s", s.text)
					}
				}
			})
		}
	}
	assert.Greater(t, lists, 100)
}

// eachList calls fn with each list of numbers in a JSON text.
func eachList(t *testing.T, text []byte, fn func([]int)) {
	var walk func(v any)
	walk = func(v any) {
		switch v := v.(type) {
		case map[string]any:
			for _, x := range v {
				walk(x)
			}
		case []any:
			var list []int
			for _, x := range v {
				if n, ok := x.(float64); ok {
					list = append(list, int(n))
				}
				walk(x)
			}
			if list != nil {
				fn(list)
			}
		}
	}
	var v any
	require.NoError(t, json.Unmarshal(text, &v))
	walk(v)
}

// TestPeople_Seats has many visitors compete for the three free seats. Each seat gets one player,
// and no one else can move for that player.
func TestPeople_Seats(t *testing.T) {
	t.Parallel()
	address, _ := tables(t, web.Clock{Turn: time.Minute})
	ann := newVisitor(t, address)
	ann.must("new", map[string]any{"Name": "Ann"})
	code, text := ann.do("sit", map[string]any{"Name": "Ann again"})
	assert.Equal(t, http.StatusConflict, code)
	assert.Equal(t, `you are already seated as "Ann": a player cannot have two seats`, text)
	friends := make([]*visitor, 8)
	codes := make([]int, len(friends))
	var all sync.WaitGroup
	for i := range friends {
		friends[i] = newVisitor(t, address)
		friends[i].table = ann.table
		all.Go(func() { codes[i], _ = friends[i].do("sit", map[string]any{"Name": fmt.Sprint("Friend ", i)}) })
	}
	all.Wait()
	m := ann.watch(func(m *seen) bool { return m.ToMove >= 0 })
	what := "declare"
	if m.Phase == game.Preparation { // a weak hand
		what = "redeal"
	}
	names := map[string]bool{}
	for _, s := range m.Seats {
		names[s.Name] = true
		assert.False(t, s.Bot)
	}
	assert.Len(t, names, game.Seats)
	seated := 0
	for i, f := range friends {
		sits := names[fmt.Sprint("Friend ", i)]
		assert.Equal(t, sits, codes[i] == http.StatusOK)
		if sits {
			seated++
		}
		if own := f.watch(func(*seen) bool { return true }); own.You != m.ToMove {
			code, text := f.do(what, map[string]any{"Step": m.Step, "Piles": 1, "Name": m.Seats[m.ToMove].Name, "Seat": m.ToMove})
			assert.Equal(t, http.StatusConflict, code)
			if sits {
				assert.Regexp(t, `^[a-z ]+ by Friend \d: it is (Ann|Friend \d)'s turn$`, text)
			} else {
				assert.Equal(t, "You have no seat at this table.", text)
			}
		}
	}
	assert.Equal(t, 3, seated)
	assert.Equal(t, m.Step, ann.watch(func(*seen) bool { return true }).Step, "a player has moved for another player")
}

// TestPeople_TimeUp lets a player's time run out. A bot makes the move, and the player can continue
// afterwards.
func TestPeople_TimeUp(t *testing.T) {
	t.Parallel()
	// The clock stops after its first move for Ann, or it would go on to further rounds.
	address, games := tablesUntil(t, web.Clock{Turn: 30 * time.Millisecond}, func(g *game.Game) bool { return g.People != nil && g.People[0].Missed > 0 })
	ann := newVisitor(t, address)
	ann.must("new", map[string]any{"Name": "Ann", "Bots": true})
	ann.declare()
	m := ann.watch(func(m *seen) bool { return m.Seats[0].Missed > 0 })
	assert.Equal(t, "Ann", m.Seats[0].Name)
	late := 0
	for r, err := range games.Events(t.Context(), ann.table, savepoint.EventRange{}) {
		require.NoError(t, err)
		if r.Name == "played" && strings.Contains(fmt.Sprintf("%+v", r.Event), "Seat:0") {
			late++
			assert.Equal(t, savepoint.OriginTimeout, r.Origin)
			assert.Equal(t, "Ann", r.Actor)
		}
		if strings.Contains(fmt.Sprintf("%s %+v", r.Name, r.Event), "declared {Seat:1") {
			assert.Equal(t, m.Seats[1].Name, r.Actor)
		}
		assert.NotEmpty(t, r.Actor, r.Name)
	}
	assert.Equal(t, 1, late)
	code, text := ann.do("play", map[string]any{"Step": "1.1.declaration.32.0", "Pieces": m.Hand[:1]})
	assert.Equal(t, http.StatusConflict, code)
	assert.Equal(t, "The table has changed in the meantime. Check it and try again.", text)
}

// A record that changes nothing on the table, such as a mark, does not make a player's move stale.
func TestPeople_MoveAfterMaintenance(t *testing.T) {
	t.Parallel()
	address, games := tables(t, web.Clock{Turn: time.Minute})
	ann := newVisitor(t, address)
	ann.must("new", map[string]any{"Name": "Ann", "Bots": true})
	m := ann.watch(func(m *seen) bool { return m.ToMove == m.You })
	_, err := games.Mark(t.Context(), ann.table, 1, errors.New("under review"))
	require.NoError(t, err)
	ann.must(choose(m))
}

// A move that was undone can be made again, although the table then has the same Step.
func TestPeople_MoveAfterUndo(t *testing.T) {
	t.Parallel()
	address, games := tables(t, web.Clock{Turn: time.Minute})
	ann := newVisitor(t, address)
	ann.must("new", map[string]any{"Name": "Ann", "Bots": true})
	m := ann.watch(func(m *seen) bool { return m.ToMove == m.You })
	before, err := games.Load(t.Context(), ann.table)
	require.NoError(t, err)
	for range 2 {
		ann.must(choose(m))
		_, err = games.Update(t.Context(), ann.table, func(g *savepoint.Machine[game.Game]) error {
			assert.NotEqual(t, before.Value, *g.State())
			return g.RevertTo(savepoint.AtSeq(before.Seq))
		})
		require.NoError(t, err)
	}
}

// A browser without a cookie has no tables of its own.
func TestPeople_ListWithoutKey(t *testing.T) {
	t.Parallel()
	address, _ := tables(t, web.Clock{Turn: time.Minute})
	ann := newVisitor(t, address)
	ann.must("new", map[string]any{"Name": "Ann"})
	for v, want := range map[*visitor]int{ann: 1, newVisitor(t, address): 0} {
		r, err := v.browser.Get(address + "tables")
		require.NoError(t, err)
		var list struct{ Yours []any }
		require.NoError(t, json.NewDecoder(r.Body).Decode(&list))
		r.Body.Close()
		assert.Len(t, list.Yours, want)
	}
}

// TestPeople_Markup uses names and IDs that contain markup. They are sent as data, and no page
// interprets data as markup.
func TestPeople_Markup(t *testing.T) {
	t.Parallel()
	address, _ := tables(t, web.Clock{Turn: time.Minute})
	const name = `<img src=x onerror="alert(1)">`
	ann := newVisitor(t, address)
	ann.must("new", map[string]any{"Name": " " + name, "Bots": true})
	assert.Equal(t, name, ann.watch(func(*seen) bool { return true }).Seats[0].Name)
	for _, bad := range []string{"", " \t", "\u200b", "a\x00b", strings.Repeat("x", 65)} {
		code, text := newVisitor(t, address).do("new", map[string]any{"Name": bad})
		assert.Equal(t, http.StatusConflict, code, "%q: %s", bad, text)
	}
	for path, kind := range map[string]string{
		"": "text/html", "table?id=<script>": "text/html", "tables": "application/json", "watch?id=<script>alert(1)</script>": "text/event-stream", "watch": "text/event-stream", "none": "text/plain",
		"page/table.js": "text/javascript", "page/table.css": "text/css", "page/icon.svg": "image/svg+xml",
	} {
		r, err := http.Get(address + path)
		require.NoError(t, err)
		b, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		r.Body.Close()
		assert.Contains(t, r.Header.Get("Content-Type"), kind, path)
		assert.Contains(t, r.Header.Get("Content-Security-Policy"), "default-src 'none'; script-src 'self';")
		assert.Equal(t, "nosniff", r.Header.Get("X-Content-Type-Options"))
		assert.False(t, bytes.Contains(b, []byte("<script>")), "%s", b)
	}
	files, err := os.ReadDir("web/page")
	require.NoError(t, err)
	for _, f := range files {
		b, err := os.ReadFile("web/page/" + f.Name())
		require.NoError(t, err)
		text := strings.ReplaceAll(string(b), "http://www.w3.org/2000/svg", "") // a namespace, not an address to fetch
		assert.NotRegexp(t, `innerHTML|outerHTML|insertAdjacentHTML|document\.write|eval\(|DOMParser|srcdoc|\son\w+="|https?:`, text, f.Name())
	}
}

// TestPeople_OtherSites tries to play from a page on another site.
func TestPeople_OtherSites(t *testing.T) {
	t.Parallel()
	address, _ := tables(t, web.Clock{Turn: time.Minute})
	q, err := http.NewRequest(http.MethodPost, address+"new", strings.NewReader(`{"Name": "Ann"}`))
	require.NoError(t, err)
	q.Header.Set("Sec-Fetch-Site", "cross-site")
	r, err := http.DefaultClient.Do(q)
	require.NoError(t, err)
	defer r.Body.Close()
	assert.Equal(t, http.StatusForbidden, r.StatusCode)
	assert.Empty(t, r.Cookies())
}
