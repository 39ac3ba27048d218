//go:build slow

package removal_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/counter"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// soak holds the duration and location of TestVacuum_Soak.
type soak struct {
	dir    string        // the file's directory; SAVEPOINT_SOAK_DIR is kept, so that the next run can continue
	lasts  time.Duration // total duration of all runs
	before time.Duration // duration of the earlier runs
	ran    time.Duration // duration of this run, excluding time when the process was suspended
	at     time.Time
}

func newSoak(t *testing.T) *soak {
	s := &soak{dir: os.Getenv("SAVEPOINT_SOAK_DIR"), lasts: time.Duration(long.N(t, long.Pick(3, 15), 3000)) * time.Second / 10, at: time.Now()}
	var err error
	if text := os.Getenv("SAVEPOINT_SOAK"); text != "" {
		s.lasts, err = time.ParseDuration(text)
		require.NoError(t, err)
	}
	if s.dir == "" {
		s.dir = t.TempDir()
	} else if text, err := os.ReadFile(s.note()); err == nil {
		s.before, err = time.ParseDuration(strings.TrimSpace(string(text)))
		require.NoError(t, err)
	}
	return s
}

func (s *soak) note() string { return filepath.Join(s.dir, "soaked") }

// next waits until the next check of the file, and reports whether there is one.
func (s *soak) next(t *testing.T, stopped <-chan os.Signal) bool {
	select {
	case <-stopped:
		return false
	case <-time.After(min(time.Second, s.lasts/100)):
	}
	now := time.Now()
	s.ran, s.at = s.ran+min(now.Sub(s.at), 10*time.Second), now
	require.NoError(t, os.WriteFile(s.note(), []byte((s.before+s.ran).String()), 0o644))
	return s.before+s.ran < s.lasts
}

// TestVacuum_Soak creates and purges games, many by day and few at night, and vacuums whenever half
// of the file is free. The file must never exceed three times the size of its data, and memory,
// goroutines and file descriptors must not grow.
//
// It runs for 0.3 seconds, or 5 minutes in the full tests. SAVEPOINT_SOAK sets another duration,
// such as 8h; `make long` sets half an hour. With SAVEPOINT_SOAK_DIR, the file is kept in that
// directory, an interrupt ends the run, and the next run continues with the file for the remaining
// time.
func TestVacuum_Soak(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	long.SkipOnWindows(t, "vacuums")
	t.Parallel()
	soak := newSoak(t)
	stopped := make(chan os.Signal, 1)
	signal.Notify(stopped, os.Interrupt)
	defer signal.Stop(stopped)
	db := dbtest.Open(t, filepath.Join(soak.dir, "game.db"), &savepoint.Options{Journal: 1 << 20, Cache: savepoint.CacheOptions{Bytes: 8 << 20}})
	s := counter.Register(t, db)
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for w := range 4 {
		writers.Go(func() { comeAndGo(t, ctx, s, fmt.Sprint("game-", w, "-"), min(time.Minute, soak.lasts/2)) })
	}
	seen := []usage{usageNow(t)} // on a busy host, a short run can end before its first check
	vacuums, worst, worstPause := 0, 0.0, time.Duration(0)
	for soak.next(t, stopped) {
		if st := db.Stats(); st.FileFree > st.FileBytes/2 {
			r, err := db.Vacuum(ctx)
			require.NoError(t, err)
			vacuums, worstPause = vacuums+1, max(worstPause, r.Paused)
		}
		u, err := db.Buckets(ctx)
		require.NoError(t, err)
		used := u.Pages - u.FreePages
		for _, b := range u.Buckets {
			if b.Name == "journal" {
				used -= b.Pages
			}
		}
		if data := used * u.PageBytes; data > 16<<20 { // with less data, the journal and the room to grow distort the ratio
			worst = max(worst, float64(u.FileBytes)/float64(data))
		}
		seen = append(seen, usageNow(t))
	}
	stop()
	writers.Wait()
	third := len(seen) / 3
	first, last := largest(seen[third:2*third+1]), largest(seen[2*third:])
	t.Logf("%v after %v of earlier runs, %d games written to, %d vacuums, the longest pause %v; the file had at most %.1f times the space of its data; %+v, at the end %+v",
		soak.ran, soak.before, db.Stats().Saves/20, vacuums, worstPause, worst, first, last)
	assert.True(t, vacuums > 0 || soak.ran < time.Minute)
	assert.LessOrEqual(t, worst, 3.0)
	if soak.ran > time.Minute { // in a short run, other tests in the process start and finish
		assert.LessOrEqual(t, last.goroutines, first.goroutines+4)
		assert.LessOrEqual(t, last.files, first.files+4)
		assert.LessOrEqual(t, last.memory, first.memory*11/10+8<<20)
	}
}

// comeAndGo creates games whose IDs have the prefix, and purges the oldest, until ctx is done. It
// keeps 250 by day and 25 at night.
func comeAndGo(t *testing.T, ctx context.Context, s *savepoint.Store[counter.State], prefix string, day time.Duration) {
	var games []string
	for h, err := range s.List(context.Background(), savepoint.ListOptions{Prefix: prefix}) { // games from an earlier run
		if !assert.NoError(t, err) {
			return
		}
		games = append(games, h.ID)
	}
	began := time.Now()
	for n := 0; ctx.Err() == nil; n++ {
		night := time.Since(began)%day > day/2
		if len(games) > 250 || (night && len(games) > 25) {
			assert.NoError(t, s.Purge(context.Background(), games[0]))
			games = games[1:]
			continue
		}
		if !night || len(games) == 0 {
			games = append(games, fmt.Sprint(prefix, began.Unix(), "-", n))
		}
		note := noteOf(1000)
		for i := range 20 {
			s.Go(context.Background(), games[len(games)-1], counter.Counted{By: 1, Card: "7H", Note: note[25*i:]})
		}
		assert.NoError(t, s.DB().Flush(context.Background()))
	}
}

// usage holds the process's resource usage.
type usage struct {
	memory            int64 // bytes that are not backed by files
	goroutines, files int
}

func usageNow(t *testing.T) (u usage) {
	u.goroutines = runtime.NumGoroutine()
	if entries, err := os.ReadDir("/proc/self/fd"); err == nil {
		u.files = len(entries)
	}
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return u // on other systems it is not known
	}
	_, rest, _ := bytes.Cut(status, []byte("RssAnon:"))
	kb, err := strconv.ParseInt(strings.Fields(string(rest))[0], 10, 64)
	require.NoError(t, err)
	u.memory = kb << 10
	return u
}

func largest(all []usage) (u usage) {
	by := func(of func(usage) int64) usage {
		return slices.MaxFunc(all, func(a, b usage) int { return cmp.Compare(of(a), of(b)) })
	}
	u.memory = by(func(u usage) int64 { return u.memory }).memory
	u.goroutines = by(func(u usage) int64 { return int64(u.goroutines) }).goroutines
	u.files = by(func(u usage) int64 { return int64(u.files) }).files
	return u
}
