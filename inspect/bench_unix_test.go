//go:build unix

package inspect_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
)

func processorTime() time.Duration {
	var u syscall.Rusage
	must(0, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// size returns a small size with -short, which only checks that a benchmark runs.
func size(n int) int {
	if testing.Short() {
		return n / 200
	}
	return n
}

func inFile(b *testing.B) (*savepoint.Store[Table], http.Handler) {
	db, s := tablesIn(b, filepath.Join(b.TempDir(), "games.db"))
	return s, inspect.Handler(db, inspect.Options{})
}

// measure reports the mean and maximum CPU time of a request.
func measure(b *testing.B, name string, request func() *httptest.ResponseRecorder) {
	b.Run(name, func(b *testing.B) {
		var sum, most time.Duration
		for b.Loop() {
			start := processorTime()
			require.Equal(b, http.StatusOK, request().Code)
			took := processorTime() - start
			sum, most = sum+took, max(most, took)
		}
		b.ReportMetric(sum.Seconds()*1000/float64(b.N), "cpu-ms/op")
		b.ReportMetric(most.Seconds()*1000, "max-cpu-ms")
	})
}

// BenchmarkJump requests random moves of a long game: a state, the previous state, and the timeline
// around them.
func BenchmarkJump(b *testing.B) {
	for _, moves := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint("moves=", moves), func(b *testing.B) {
			s, h := inFile(b)
			longGame(b, s, size(moves))
			random := rand.New(rand.NewPCG(1, 1))
			for _, view := range [][2]string{{"states", "at"}, {"timeline", "around"}} {
				measure(b, view[0], func() *httptest.ResponseRecorder {
					return get(h, view[0], "kind", "tables", "id", "a", view[1], fmt.Sprint(random.IntN(size(moves))), "n", "2")
				})
			}
		})
	}
}

// BenchmarkOverview requests the overview of a file with a million machines.
func BenchmarkOverview(b *testing.B) {
	s, h := inFile(b)
	for i := range size(1_000_000) {
		s.Go(b.Context(), fmt.Sprintf("m%06d", i), Bet{i % 30})
	}
	require.NoError(b, s.DB().Flush(b.Context()))
	measure(b, "first", func() *httptest.ResponseRecorder { return get(inspect.Handler(s.DB(), inspect.Options{}), "") })
	for name, q := range map[string][]string{"overview": {""}, "latest": {"machines", "n", "11"}, "by id": {"machines", "id", "m05"}, "by phase": {"machines", "phase", "over"}, "records": {"records"}} {
		measure(b, name, func() *httptest.ResponseRecorder { return get(h, q[0], q[1:]...) })
	}
}

// BenchmarkOpenPages measures the CPU time of a server that appends 20,000 events per second to
// 10,000 games: alone, with 100 open overviews, and with 100 pages that each follow a different
// game. The clients run in the same process and are included. One iteration takes a second, so use
// -benchtime 20x.
func BenchmarkOpenPages(b *testing.B) {
	for _, view := range []string{"none", "live", "follow"} {
		b.Run(view, func(b *testing.B) {
			s, h := inFile(b)
			server := httptest.NewServer(h)
			defer server.Close()
			server.Client().Transport.(*http.Transport).MaxIdleConnsPerHost = 100
			second := func() {
				start := time.Now()
				for i := range size(20_000) {
					if s.Go(b.Context(), fmt.Sprint(i%10_000), Bet{1}); i%200 == 199 {
						time.Sleep(time.Until(start.Add(time.Duration(i+1) * time.Second / 20_000)))
					}
				}
			}
			second()
			require.NoError(b, s.DB().Flush(b.Context()))
			ctx, cancel := context.WithCancel(b.Context())
			var pages sync.WaitGroup
			defer pages.Wait()
			defer cancel()
			for id := 0; id <= size(99) && view != "none"; id++ {
				pages.Go(func() { openPage(ctx, b, server, view, id*100) })
			}
			second()
			runtime.GC()
			start := processorTime()
			for b.Loop() {
				second()
			}
			b.ReportMetric((processorTime()-start).Seconds()*1000/float64(b.N), "cpu-ms/op")
		})
	}
}

// openPage simulates an open page. It reads a stream, and requests the latest two states whenever
// the game changes.
func openPage(ctx context.Context, b *testing.B, server *httptest.Server, view string, id int) {
	open := func(view, query string) io.ReadCloser {
		r, err := server.Client().Do(must(http.NewRequestWithContext(ctx, http.MethodGet, inspect.URL(fmt.Sprintf("%s/%s?kind=tables&id=%d%s", server.URL, view, id, query)), nil)))
		if ctx.Err() == nil && (err != nil || r.StatusCode != http.StatusOK) {
			b.Error(r, err)
		}
		if err != nil {
			return http.NoBody
		}
		return r.Body
	}
	stream := open(view, "")
	defer stream.Close()
	for lines := bufio.NewScanner(stream); lines.Scan(); {
		var t struct{ To int }
		if lines.Text() == "event: records" && lines.Scan() && json.Unmarshal([]byte(strings.TrimPrefix(lines.Text(), "data: ")), &t) == nil {
			states := open("states", fmt.Sprint("&n=2&at=", t.To-1))
			_, _ = io.Copy(io.Discard, states) // ends with ctx
			states.Close()
		}
	}
}
