package view_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/view"
)

var strategies = []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.SnapshotOnly, savepoint.Versioned}

// A client is a ResponseWriter that records each write with its time.
type client struct {
	header http.Header
	start  time.Time
	delay  time.Duration // of each write
	done   chan struct{} // closed when the handler has returned

	mu     sync.Mutex
	writes []string
}

func (c *client) Header() http.Header { return c.header }
func (c *client) WriteHeader(int)     {}
func (c *client) Flush()              {}

func (c *client) Write(b []byte) (int, error) {
	c.mu.Lock()
	c.writes = append(c.writes, fmt.Sprintf("%v %s", time.Since(c.start), strings.TrimSpace(string(b))))
	c.mu.Unlock()
	time.Sleep(c.delay)
	return len(b), nil
}

// connect streams machine "g" to a new client until the test ends.
func connect[S, V any](t *testing.T, v *view.View[S, V], viewer string, delay time.Duration) *client {
	c := &client{header: http.Header{}, start: time.Now(), delay: delay, done: make(chan struct{})}
	go func() {
		defer close(c.done)
		v.Serve(c, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil), "g", viewer)
	}()
	t.Cleanup(func() { <-c.done })
	synctest.Wait()
	return c
}

// received returns the writes after the first, which sets retry.
func (c *client) received() []string {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.writes[1:])
}

// logBuffer collects the log of a database.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

// String waits for the database to write its log, which it does in the background.
func (l *logBuffer) String() string {
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// open returns a database in memory whose machine "g" has one card, and its error log.
func open(t *testing.T, o savepoint.Options) (*savepoint.Store[game], *logBuffer) {
	log := new(logBuffer)
	o.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelError}))
	db, err := savepoint.Open(savepoint.Memory, &o)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	games, _ := register(t, db)
	draw(t, games, "ann", 1)
	return games, log
}

func ownHand(g *game, viewer string) []int { return g.Hands[viewer] }

// A viewer receives the same bytes at the same times, whether or not hidden moves are made.
func TestServe_HiddenMoves(t *testing.T) {
	for _, strategy := range strategies {
		for _, hidden := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				games, _ := open(t, savepoint.Options{Strategy: strategy})
				ann := connect(t, view.New(games, ownHand), "ann", 0)
				for second := 1; second <= 11; second++ {
					time.Sleep(time.Second)
					if hidden {
						draw(t, games, "bob", second)
					}
					if second == 7 {
						draw(t, games, "ann", 2)
					}
				}
				assert.Equal(t, []string{"0s data: [1]", "5s event: alive\ndata:", "7s data: [1,2]", "10s event: alive\ndata:"},
					ann.received(), "%v, hidden moves: %t", strategy, hidden)
			})
		}
	}
}

// Two views count as equal if the client could not tell them apart.
func TestServe_ComparesWhatIsSent(t *testing.T) {
	type seen struct {
		Hand   *[]int // points into the state
		Places map[int]*string
		Raw    json.RawMessage
		Odds   float64 `json:"-"`
		others int
	}
	synctest.Test(t, func(t *testing.T) {
		games, _ := open(t, savepoint.Options{})
		ann := connect(t, view.New(games, func(g *game, viewer string) seen {
			s := seen{Hand: new(g.Hands[viewer]), Places: map[int]*string{}, Raw: []byte("[\n1\r\n]"), Odds: math.NaN(), others: len(g.Hands["bob"])}
			for i := range 20 {
				s.Places[i] = new("x\n\nevent: gone")
			}
			return s
		}), "ann", 0)
		for card := range 5 {
			draw(t, games, "bob", card)
			require.Len(t, ann.received(), 1)
		}
		draw(t, games, "ann", 2)
		got := ann.received()
		require.Len(t, got, 2)
		assert.Contains(t, got[1], `"Hand":[1,2]`)
		assert.False(t, strings.ContainsAny(got[1], "\r\n"), "a line break would end the event: %s", got[1])
	})
}

func TestServe_Document(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		games, _ := open(t, savepoint.Options{})
		docs, err := savepoint.Register(games.DB(), document.Kind("doc"))
		require.NoError(t, err)
		set := func(field string, value int) {
			_, err := docs.Append(t.Context(), "g", document.Update{Set: map[string]any{field: value}})
			require.NoError(t, err)
			synctest.Wait()
		}
		set("ann", 1)
		ann := connect(t, view.New(docs, func(d *savepoint.Doc, viewer string) any { return (*d)[viewer] }), "ann", 0)
		set("bob", 2)
		set("ann", 3)
		assert.Equal(t, []string{"0s data: 1", "0s data: 3"}, ann.received())
	})
}

// A stream ends with "gone" only if the machine does not exist. Errors go to the log.
func TestServe_End(t *testing.T) {
	const gone = "0s event: gone\ndata:"
	for name, c := range map[string]struct {
		end    func(context.Context, *savepoint.Store[game], *awayEngine) error
		last   []string
		logged string
	}{
		"delete": {func(ctx context.Context, games *savepoint.Store[game], _ *awayEngine) error {
			_, err := games.Delete(ctx, "g")
			return err
		}, []string{gone}, ""},
		"purge": {func(ctx context.Context, games *savepoint.Store[game], _ *awayEngine) error {
			return games.Purge(ctx, "g")
		}, []string{gone}, ""},
		"close": {func(_ context.Context, games *savepoint.Store[game], _ *awayEngine) error { return games.DB().Close() }, nil, ""},
		"unavailable": {func(ctx context.Context, games *savepoint.Store[game], e *awayEngine) error {
			e.awayAfter.Store(true)
			_, err := games.Append(ctx, "g", drawn{"ann", 2})
			return err
		}, nil, savepoint.ErrUnavailable.Error()[len("savepoint: "):]},
		"not encodable": {func(ctx context.Context, games *savepoint.Store[game], _ *awayEngine) error {
			_, err := games.Append(ctx, "g", drawn{"ann", -2})
			return err
		}, nil, "encode the view: json: unsupported value: NaN"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := newAwayEngine()
				games, log := open(t, savepoint.Options{Engine: e, Cache: savepoint.CacheOptions{Off: true}})
				v := view.New(games, func(g *game, viewer string) float64 { return math.Sqrt(float64(slices.Min(g.Hands[viewer]))) })
				ann := connect(t, v, "ann", 0)
				require.NoError(t, c.end(t.Context(), games, e))
				<-ann.done
				assert.Equal(t, append([]string{"0s data: 1"}, c.last...), ann.received())
				assert.ElementsMatch(t, c.last, connect(t, v, "ann", 0).received(), "after reconnecting")
				assert.Contains(t, log.String(), c.logged)
				assert.Equal(t, c.logged == "", log.String() == "", log)
			})
		})
	}
}

func TestServe_SlowClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		games, _ := open(t, savepoint.Options{})
		v := view.New(games, func(g *game, viewer string) int { return len(g.Hands[viewer]) })
		slow := connect(t, v, "ann", time.Second)
		time.Sleep(1500 * time.Millisecond)
		quick := connect(t, v, "ann", 0)
		for card := range 9 {
			draw(t, games, "ann", card)
			require.Len(t, quick.received(), card+2)
		}
		time.Sleep(2 * time.Second)
		assert.Equal(t, []string{"1s data: 1", "2s data: 10"}, slow.received())
	})
}

// Behind middleware that hides Flush, each request returns one view, and the log explains it once.
func TestServe_CannotFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		games, log := open(t, savepoint.Options{})
		v := view.New(games, ownHand)
		for range 2 {
			w := httptest.NewRecorder()
			v.Serve(struct{ http.ResponseWriter }{w}, httptest.NewRequest(http.MethodGet, "/", nil), "g", "ann")
			assert.Regexp(t, `^retry: \d+\n\ndata: \[1\]\n\n$`, w.Body.String())
		}
		assert.Equal(t, 1, strings.Count(log.String(), "add an Unwrap method"), log)
	})
}

func TestServe_Head(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		games, log := open(t, savepoint.Options{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		view.New(games, ownHand).Serve(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodHead, "/", nil), "g", "ann")
		assert.NoError(t, ctx.Err())
		assert.Empty(t, log.String())
	})
}

// A panic reaches the handler's goroutine, where net/http recovers it, and stops the heartbeat.
func TestServe_Panic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		games, _ := open(t, savepoint.Options{})
		w, secret := httptest.NewRecorder(), errors.New("the ace is on top")
		assert.PanicsWithValue(t, secret, func() {
			view.New(games, func(*game, string) int { panic(secret) }).Serve(w, httptest.NewRequest(http.MethodGet, "/", nil), "g", "ann")
		})
		time.Sleep(time.Minute)
		assert.Regexp(t, `^retry: \d+\n\n$`, w.Body.String())
	})
}

func TestServeFunc(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		games, log := open(t, savepoint.Options{})
		w, done := httptest.NewRecorder(), make(chan struct{})
		go func() {
			defer close(done)
			view.New(games, ownHand).ServeFunc(w, httptest.NewRequest(http.MethodGet, "/", nil), "g", "ann", func(s savepoint.State[[]int]) any {
				if len(s.Value) == 3 {
					return math.NaN()
				}
				return s.Seq
			})
		}()
		for _, player := range []string{"bob", "ann", "ann"} {
			synctest.Wait()
			draw(t, games, player, 2)
		}
		<-done
		assert.Regexp(t, `^retry: \d+\n\ndata: 1\n\ndata: 3\n\n$`, w.Body.String(), "the hidden move sends nothing")
		assert.Contains(t, log.String(), "encode the message")
	})
}
