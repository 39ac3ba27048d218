//go:build unix

package deploy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/parallel"
)

// A size describes the file and the load.
type size struct {
	games, streams int
	playShare      int           // one in this many games is in play
	migrate        bool          // each release adds a migration, and lists the lobby before it serves
	moves, lists   float64       // per second
	observed       time.Duration // how long a deploy is observed after the old process has exited
}

var (
	fullSize  = size{games: 100_000, playShare: 10, streams: 2000, moves: 770, lists: 10, observed: 4 * time.Second}
	shortSize = size{games: 1000, playShare: 10, streams: 20, moves: 100, lists: 10, observed: 500 * time.Millisecond}

	// 200,000 finished games and 100 in play. The background checks begin during the observation.
	migrationSize = size{games: 200_100, playShare: 2001, migrate: true, streams: 100, moves: 100, lists: 10, observed: 8 * time.Second}
)

// retryPause is how long a player waits after a failed request.
const retryPause = 250 * time.Millisecond

// A load simulates the players. Requests arrive on a fixed schedule, whether or not earlier ones
// were answered.
type load struct {
	size
	url     string
	client  http.Client
	running sync.WaitGroup
	inPlay  []playedGame
	live    atomic.Int64 // streams that have received a state

	mu       sync.Mutex
	current  figures
	lastMove time.Time // when the last one was answered
	wrong    error     // the first lost or repeated move
}

type playedGame struct {
	moving sync.Mutex // The next player waits for the previous move.
	seq    uint64
}

// figures describe a period.
type figures struct {
	failed            int
	failure           error // the first one
	pause, move, list time.Duration
}

func (f *figures) add(g figures) {
	f.failed, f.pause, f.move, f.list = f.failed+g.failed, max(f.pause, g.pause), max(f.move, g.move), max(f.list, g.list)
	if f.failure == nil {
		f.failure = g.failure
	}
}

func (l *load) record(f figures) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.current.add(f)
}

// nextPeriod returns the figures since its last call.
func (l *load) nextPeriod() (f figures) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f, l.current = l.current, f
	return f
}

// startLoad starts the players, who stop when ctx is done.
func startLoad(ctx context.Context, s size, addr string) *load {
	l := &load{size: s, url: "http://" + addr, inPlay: make([]playedGame, s.games/s.playShare), lastMove: time.Now()}
	l.client.Transport = &http.Transport{MaxIdleConnsPerHost: 256}
	l.every(ctx, s.moves, len(l.inPlay), func(i int, due time.Time) { l.move(ctx, i, due) })
	l.every(ctx, s.lists, s.games, func(i int, due time.Time) {
		l.request(ctx, http.MethodGet, "/games/"+playerID(i, 0))
		l.record(figures{list: time.Since(due)})
	})
	for n := range s.streams {
		i := n * len(l.inPlay) / s.streams * s.playShare
		l.running.Go(func() { l.watch(ctx, "/live/"+gameID(i)+"/"+playerID(i, 0)) })
	}
	return l
}

// every calls fn at the given rate, each time in a new goroutine and with a random i below limit.
func (l *load) every(ctx context.Context, perSecond float64, limit int, fn func(i int, due time.Time)) {
	random, began := rand.New(rand.NewPCG(1, uint64(limit))), time.Now()
	l.running.Go(func() {
		for n := 0; ; n++ {
			i, due := random.IntN(limit), began.Add(time.Duration(float64(n)/perSecond*float64(time.Second)))
			if pace.Rest(ctx, time.Until(due)) != nil {
				return
			}
			l.running.Go(func() { fn(i, due) })
		}
	})
}

// touchAll makes a move in every game in play. The server then has as many closing snapshots to
// store as one that has run for a long time.
func (l *load) touchAll(ctx context.Context) {
	const workers = 16
	_ = parallel.Do(ctx, workers, len(l.inPlay), func(i int) (struct{}, error) { // No error is reported.
		l.move(ctx, i, time.Now())
		return struct{}{}, nil
	}, func(int, struct{}, error) error { return nil })
}

// move makes a move in the i-th game in play, and checks that it follows the previous one.
func (l *load) move(ctx context.Context, i int, due time.Time) {
	g, id := &l.inPlay[i], gameID(i*l.playShare)
	g.moving.Lock()
	defer g.moving.Unlock()
	seq := l.request(ctx, http.MethodPost, fmt.Sprintf("/move/%s/%x", id, time.Now().UnixNano()))
	if ctx.Err() != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.current.add(figures{pause: now.Sub(l.lastMove), move: now.Sub(due)})
	if g.seq != 0 && seq != g.seq+1 && l.wrong == nil {
		l.wrong = fmt.Errorf("game %s went from record %d to %d", id, g.seq, seq)
	}
	g.seq, l.lastMove = seq, now
}

// request repeats a request until it succeeds or ctx is done, and returns the number in the reply.
func (l *load) request(ctx context.Context, method, path string) (n uint64) {
	for first := true; ; first = false {
		err := l.send(ctx, method, path, func(body io.Reader) error {
			text, err := io.ReadAll(body)
			if err == nil {
				n, err = strconv.ParseUint(string(text), 10, 64)
			}
			return err
		})
		if err != nil && first && ctx.Err() == nil {
			l.record(figures{failed: 1, failure: err})
		}
		if err == nil || pace.Rest(ctx, retryPause) != nil {
			return n
		}
	}
}

// watch keeps a stream open, and reconnects like a browser's EventSource.
func (l *load) watch(ctx context.Context, path string) {
	for retry := time.Duration(0); pace.Rest(ctx, retry) == nil; {
		retry = max(retry, retryPause)
		err := l.send(ctx, http.MethodGet, path, func(body io.Reader) error {
			live := false
			for lines := bufio.NewScanner(body); lines.Scan(); {
				if ms, ok := strings.CutPrefix(lines.Text(), "retry: "); ok {
					retry, _ = time.ParseDuration(ms + "ms")
				} else if !live && strings.HasPrefix(lines.Text(), "data:") {
					live = true
					l.live.Add(1)
					defer l.live.Add(-1)
				}
			}
			return nil
		})
		if err != nil && ctx.Err() == nil {
			l.record(figures{failed: 1, failure: err})
		}
	}
}

// send makes one request, and passes the body of a successful response to read.
func (l *load) send(ctx context.Context, method, path string, read func(io.Reader) error) error {
	req, err := http.NewRequestWithContext(ctx, method, l.url+path, nil)
	if err != nil {
		return err
	}
	resp, err := l.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, err := io.ReadAll(resp.Body)
		return errors.Join(fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, text), err)
	}
	return read(resp.Body)
}
