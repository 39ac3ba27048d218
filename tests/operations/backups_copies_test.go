package operations_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// journaled is a state that shows which events produced it, and in which order.
type journaled struct {
	N, Sum uint64
	Text   []byte
}

type written struct{ Text []byte }

func (w written) Apply(d *journaled, _ savepoint.Meta) error {
	if d.Text == nil {
		d.Text = make([]byte, 3000)
	}
	d.N++
	d.Sum = sumAfter(d.Sum, w.Text)
	copy(d.Text[int(d.N*97)%len(d.Text):], w.Text)
	return nil
}

func sumAfter(sum uint64, text []byte) uint64 {
	for _, c := range text {
		sum = (sum ^ uint64(c)) * 1099511628211
	}
	return sum
}

var journaledKind = savepoint.Kind[journaled]{Name: "journaled", Events: savepoint.Events[journaled]{"written": written{}}, Unrecorded: true}

// gameLog writes to games from 64 goroutines at a given rate, and remembers each game's state after
// every event.
type gameLog struct {
	s    *savepoint.Store[journaled]
	game []loggedGame
	stop atomic.Bool
	rest sync.RWMutex // locked for writing while copies are checked
	all  sync.WaitGroup
}

type loggedGame struct {
	mu    sync.Mutex
	sums  []uint64
	acked atomic.Uint64
}

func startGameLog(t *testing.T, s *savepoint.Store[journaled], games int, rate float64) *gameLog {
	const writers = 64
	d := &gameLog{s: s, game: make([]loggedGame, games)}
	for w := range writers {
		d.all.Go(func() {
			r := rand.New(rand.NewPCG(1, uint64(w)))
			due := time.Now()
			for n := w; !d.stop.Load(); {
				d.rest.RLock()
				ok := d.write(t, r, n)
				d.rest.RUnlock()
				if !ok {
					return
				}
				if n += writers; n >= games {
					n = w + writers*r.IntN((games-w+writers-1)/writers)
				}
				due = due.Add(time.Duration(writers / rate * float64(time.Second)))
				if time.Since(due) > time.Second {
					due = time.Now()
				}
				time.Sleep(time.Until(due))
			}
		})
	}
	return d
}

func (d *gameLog) write(t *testing.T, r *rand.Rand, n int) bool {
	text := make([]byte, 100+r.IntN(200))
	for i := range text {
		text[i] = "etaoin shrdlu"[r.IntN(13)]
	}
	g := &d.game[n]
	g.mu.Lock()
	sum := uint64(0)
	if k := len(g.sums); k > 0 {
		sum = g.sums[k-1]
	}
	g.sums = append(g.sums, sumAfter(sum, text))
	g.mu.Unlock()
	h, err := d.s.Append(context.Background(), fmt.Sprint(n), written{text})
	g.acked.Store(h.Seq)
	return assert.NoError(t, err)
}

func (d *gameLog) end() {
	d.stop.Store(true)
	d.all.Wait()
}

// acked returns how many events of each game were acknowledged.
func (d *gameLog) acked() []uint64 {
	n := make([]uint64, len(d.game))
	for i := range n {
		n[i] = d.game[i].acked.Load()
	}
	return n
}

// total returns how many events were acknowledged.
func (d *gameLog) total() (n uint64) {
	for _, acked := range d.acked() {
		n += acked
	}
	return n
}

// judge opens a copy that was started after the writes in before were acknowledged, and returns
// "right", "unsure" or "refused". A copy that is silently wrong fails the test.
func (d *gameLog) judge(t *testing.T, path string, before []uint64) string {
	db, err := savepoint.Open(path, &savepoint.Options{AdoptCopy: true, ReadOnly: true, NoRecoverAll: true, NoVerify: true})
	if err != nil {
		assert.ErrorIs(t, err, savepoint.ErrCorrupt)
		t.Log(err)
		return "refused"
	}
	defer db.Close()
	s, err := savepoint.Register(db, journaledKind)
	if !assert.NoError(t, err) {
		return "wrong"
	}
	copied := db.OpenReport().Copy
	for i := range d.game {
		st, err := s.Load(t.Context(), fmt.Sprint(i))
		if errors.Is(err, savepoint.ErrNotFound) && (before[i] == 0 || !copied.Complete) {
			continue
		}
		if !assert.NoError(t, err, "game %d: %+v", i, copied) {
			return "wrong"
		}
		g := &d.game[i]
		g.mu.Lock()
		right := st.Value.N > 0 && st.Value.N <= uint64(len(g.sums)) && st.Value.Sum == g.sums[st.Value.N-1] && st.Seq == st.Value.N
		g.mu.Unlock()
		if !assert.True(t, right, "game %d is not what it was after event %d", i, st.Value.N) ||
			!assert.True(t, st.Value.N >= before[i] || !copied.Complete, "game %d has %d events, %d were acknowledged before: %+v", i, st.Value.N, before[i], copied) {
			return "wrong"
		}
	}
	if !copied.Complete {
		t.Logf("%+v", copied)
		return "unsure"
	}
	return "right"
}

// copiers are programs that copy a file in about the given time.
var copiers = map[string]func(from, to string, size int64, d time.Duration) error{
	"cp": func(from, to string, size int64, d time.Duration) error {
		return slowly(exec.Command("cp", from, "/dev/stdout"), to, size, d)
	},
	"tar": func(from, to string, size int64, d time.Duration) error {
		unpack := exec.Command("tar", "-xOf", "-")
		out, err := os.Create(to)
		if err != nil {
			return err
		}
		defer out.Close()
		unpack.Stdout = out
		in, err := unpack.StdinPipe()
		if err != nil {
			return err
		}
		if err := unpack.Start(); err != nil {
			return err
		}
		pack := exec.Command("tar", "-C", filepath.Dir(from), "-cf", "-", filepath.Base(from))
		err = pace(pack, in, size, d)
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 { // the file changed as tar read it
			err = nil
		}
		return errors.Join(err, in.Close(), unpack.Wait())
	},
	"rsync": func(from, to string, size int64, d time.Duration) error {
		return exec.Command("rsync", "--whole-file", fmt.Sprintf("--bwlimit=%d", max(1, int64(float64(size)/d.Seconds()/1024))), from, to).Run()
	},
}

// slowly writes what cmd prints to a file.
func slowly(cmd *exec.Cmd, to string, size int64, d time.Duration) error {
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	return errors.Join(pace(cmd, out, size, d), out.Close())
}

// pace reads the output of cmd at a rate of size bytes per d.
func pace(cmd *exec.Cmd, to io.Writer, size int64, d time.Duration) error {
	from, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	began, done := time.Now(), int64(0)
	for {
		n, err := io.CopyN(to, from, 256<<10)
		if done += n; err == io.EOF {
			return cmd.Wait()
		} else if err != nil {
			return errors.Join(err, cmd.Wait())
		}
		time.Sleep(time.Until(began.Add(time.Duration(float64(done) / float64(size) * float64(d)))))
	}
}

// TestCopies_Tools copies a file with cp, rsync and tar while it is being written. Each copy must
// be correct, report that it may be incomplete, or be rejected.
func TestCopies_Tools(t *testing.T) {
	t.Parallel()
	games, rate, lasts, rounds, each := 200, 2000.0, 300*time.Millisecond, long.N(t, 1, 10), 1
	if rounds > 1 {
		games, rate, lasts, each = 5000, 10_000, 10*time.Second, 4
	}
	if s := os.Getenv("SAVEPOINT_COPY_TIME"); s != "" {
		var err error
		lasts, err = time.ParseDuration(s)
		require.NoError(t, err)
	}
	path := filepath.Join(t.TempDir(), "games.db")
	db := dbtest.Open(t, path, &savepoint.Options{NoVerify: true})
	s, err := savepoint.Register(db, journaledKind)
	require.NoError(t, err)
	d := startGameLog(t, s, games, rate)
	time.Sleep(lasts)
	results := map[string]int{}
	for range rounds {
		copyConcurrently(t, d, lasts, each, results)
	}
	d.end()
}

// copyConcurrently starts several copies with each tool within a second, and checks them when all
// have finished.
func copyConcurrently(t *testing.T, d *gameLog, lasts time.Duration, each int, results map[string]int) {
	path := d.s.DB().Path()
	type copied struct {
		path   string
		before []uint64
		name   string
	}
	var mu sync.Mutex
	var copies []copied
	var all sync.WaitGroup
	dir, rng := t.TempDir(), rand.New(rand.NewPCG(long.Seed(t), 0))
	began, before := time.Now(), d.total()
	for name, run := range copiers {
		if _, err := exec.LookPath(name); err != nil {
			t.Logf("not done: %s is missing", name)
			continue
		}
		for n := range each {
			pause := time.Duration(rng.Int64N(int64(min(lasts, time.Second))))
			all.Go(func() {
				time.Sleep(pause)
				info, err := os.Stat(path)
				if !assert.NoError(t, err) {
					return
				}
				c := copied{filepath.Join(dir, fmt.Sprint(name, n)), d.acked(), name}
				if assert.NoError(t, run(path, c.path, info.Size(), lasts), name) {
					mu.Lock()
					defer mu.Unlock()
					copies = append(copies, c)
				}
			})
		}
	}
	all.Wait()
	rate := float64(d.total()-before) / time.Since(began).Seconds()
	d.rest.Lock()
	defer d.rest.Unlock()
	turns := make(chan struct{}, runtime.GOMAXPROCS(0))
	for _, c := range copies {
		all.Go(func() {
			turns <- struct{}{}
			defer func() { <-turns }()
			result := d.judge(t, c.path, c.before)
			assert.NoError(t, os.Remove(c.path))
			mu.Lock()
			defer mu.Unlock()
			results[c.name+" "+result]++
		})
	}
	all.Wait()
	t.Logf("copies of %v at %.0f appends a second: %v; %+v, file %d MB", lasts, rate, results, d.s.DB().Stats().Copies, d.s.DB().Stats().FileBytes>>20)
}

// TestPause_Calls checks that reads work inside the callback of Pause, and that any call that would
// wait for a write, directly or not, returns ErrNested. Writes from other goroutines wait, and the
// file does not change.
func TestPause_Calls(t *testing.T) {
	path := dbtest.Engines["file"](t)
	db := dbtest.Open(t, path, nil)
	s := table.Register(t, db)
	table.Begin(t, s, "g", 3)
	ctx := t.Context()
	other := make(chan error, 1)
	require.NoError(t, db.Pause(ctx, func() error {
		before, err := os.ReadFile(path)
		require.NoError(t, err)
		assert.Equal(t, uint64(4), dbtest.Load(t, s, "g").Seq)
		go func() { _, err := s.Append(ctx, "h", &table.Noted{Text: "x"}); other <- err }()
		for name, call := range map[string]func() error{
			"Append":      func() error { _, err := s.Append(ctx, "g", &table.Noted{Text: "x"}); return err },
			"Go":          func() error { return s.Go(ctx, "g", &table.Noted{Text: "x"}).Err() },
			"Update":      func() error { return db.Update(ctx, func(*savepoint.Tx) error { return nil }) },
			"BackupFile":  func() error { _, err := db.BackupFile(ctx, path+".backup"); return err },
			"Pause":       func() error { return db.Pause(ctx, func() error { return nil }) },
			"Vacuum":      func() error { _, err := db.Vacuum(ctx); return err },
			"SaveFeedPos": func() error { return db.SaveFeedPos(ctx, "f", 1) },
			"Flush":       func() error { return db.Flush(ctx) },
			"Close":       db.Close,
		} {
			assert.ErrorIs(t, call(), savepoint.ErrNested, name)
		}
		select {
		case err := <-other:
			t.Errorf("a write did not wait: %v", err)
		default:
		}
		after, err := os.ReadFile(path)
		require.NoError(t, err)
		assert.True(t, string(before) == string(after), "the file has changed")
		return nil
	}))
	require.NoError(t, <-other)
	require.ErrorIs(t, db.Pause(ctx, func() error { return faulty.ErrDisk }), faulty.ErrDisk)
	assert.Panics(t, func() { _ = db.Pause(ctx, func() error { panic("no") }) })
	table.Begin(t, s, "i", 3)
	dbtest.AssertError(t, dbtest.Open(t, savepoint.Memory, nil).Pause(ctx, func() error { return nil }), savepoint.ErrUnsupported, "not in a file")
}
