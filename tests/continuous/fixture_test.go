package continuous_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
)

// tick separates two events by more than the resolution of stored times. Most tests run on the fake
// clock, because Close waits only 5 seconds for the backup, and that clock does not move by itself.
func tick() { time.Sleep(2 * time.Microsecond) }

// games is a database with a continuous backup.
type games struct {
	*savepoint.Store[savepoint.Doc]
	db *savepoint.DB
}

func openGames(t testing.TB, path string, o savepoint.Options) games {
	t.Helper()
	o.Health.DiskFree = -1 // Health must not depend on how full the test host's disk is.
	db, err := savepoint.Open(path, &o)
	require.NoError(t, err)
	s, err := savepoint.Register(db, gamesKind())
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	return games{s, db}
}

// play adds moves to games and returns the position of the last one.
func (g games) play(t testing.TB, moves int) (last savepoint.Head) {
	t.Helper()
	for i := range moves {
		var err error
		last, err = g.Append(context.Background(), fmt.Sprint("game-", i%5), document.Transition{Action: "play", Update: map[string]any{"move": i}})
		require.NoError(t, err)
	}
	return last
}

// stored waits until everything is in the backup, with a full copy.
func (g games) stored(t testing.TB) {
	t.Helper()
	require.Eventually(t, func() bool {
		s := g.db.Stats().Continuous
		return s.On && s.Waiting == 0 && !s.Incomplete
	}, time.Minute, time.Millisecond, "%+v", g.db.Stats().Continuous)
}

// contents returns the head and the state of all games of a file, and their number of records.
func contents(t testing.TB, path string) map[string]string {
	t.Helper()
	db, err := savepoint.Open(path, &savepoint.Options{ReadOnly: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	s, err := savepoint.Register(db, gamesKind())
	require.NoError(t, err)
	return games{s, db}.contents(t)
}

func (g games) contents(t testing.TB) map[string]string {
	t.Helper()
	all := map[string]string{}
	for head, err := range g.List(context.Background(), savepoint.ListOptions{}) {
		require.NoError(t, err)
		st, err := g.Load(context.Background(), head.ID)
		require.NoError(t, err)
		n := 0
		for _, err := range g.Events(context.Background(), head.ID, savepoint.EventRange{}) {
			require.NoError(t, err)
			n++
		}
		all[head.ID] = fmt.Sprint(st.Seq, st.Pos, n, st.Value)
	}
	return all
}

// expecting is a target that counts the objects that are read after Expect was called.
type expecting struct {
	backup.Target
	read, expected atomic.Int64
	seen           sync.Map    // names; a slow request is repeated
	missed         atomic.Bool // a running server has joined or pruned an object since it was listed
}

func (e *expecting) Expect(objects int) {
	e.read.Store(0)
	e.seen.Clear()
	e.expected.Store(int64(objects))
}

func (e *expecting) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if _, again := e.seen.LoadOrStore(name, true); !again {
		e.read.Add(1)
	}
	r, err := e.Target.Get(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		e.missed.Store(true)
	}
	return r, err
}

// restore restores a point in time to a new file, and checks the number of objects read against the
// number that was passed to Expect.
func restore(t testing.TB, target backup.Target, when backup.Moment) (string, backup.Restored) {
	t.Helper()
	path, told := filepath.Join(t.TempDir(), "restored.db"), &expecting{Target: target}
	r, err := backup.Restore(context.Background(), told, path, when)
	require.NoError(t, err)
	assert.Positive(t, told.expected.Load())
	if !told.missed.Load() {
		assert.Equal(t, told.expected.Load(), told.read.Load(), "objects for %v", when)
	}
	return path, r
}

// The tests in this file run on a fake clock, with the proportions of the default options.
const (
	hour = 100 * time.Millisecond
	day  = 24 * hour
	week = 7 * day
)

func scheduled(target backup.Target) savepoint.Options {
	return savepoint.Options{
		Backup: backup.Options{Target: target, Every: hour, KeepFor: week}, NoCompression: true, NoVerify: true,
		Logger: slog.New(slog.DiscardHandler),
	}
}

// fill adds games that take about the given number of KiB.
func (g games) fill(t testing.TB, prefix string, kib int) {
	t.Helper()
	rng := rand.New(rand.NewPCG(uint64(kib), 0))
	var last *savepoint.Ack
	for i := range kib / 16 {
		var text []byte
		for range 512 {
			text = fmt.Appendf(text, "%016x", rng.Uint64())
		}
		last = g.Go(context.Background(), fmt.Sprint(prefix, i), document.Transition{Action: "fill", Update: map[string]any{"text": string(text)}})
	}
	require.NoError(t, last.Err())
}

// gamesKind is unrecorded, because some tests write ticks.
func gamesKind() savepoint.Kind[savepoint.Doc] {
	k := document.Kind("games")
	k.Unrecorded = true
	return k
}
