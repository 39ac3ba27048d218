package removal_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/counter"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// smallJournal sets a fixed journal size, so that the fraction of free space does not depend on how
// long a test takes.
var smallJournal = &savepoint.Options{Journal: 1 << 20}

// crowded leaves most of the file free by writing machines and purging all of them except "stays".
func crowded(t testing.TB, s *savepoint.Store[counter.State]) {
	crowdedBy(t, s, func(id string) error { return s.Purge(t.Context(), id) })
}

// crowdedBy is like crowded, but frees the space with remove.
func crowdedBy(t testing.TB, s *savepoint.Store[counter.State], remove func(id string) error) {
	for i := range 40 {
		for range 10 {
			s.Go(t.Context(), fmt.Sprint("gone-", i), counter.Counted{By: 1, Card: "7H", Note: noteOf(20_000)})
		}
	}
	for i := range 600 {
		s.Go(t.Context(), "stays", counter.Counted{By: 1, Card: fmt.Sprint(i), Note: noteOf(2000)})
	}
	require.NoError(t, s.DB().Flush(t.Context()))
	for i := range 40 {
		require.NoError(t, remove(fmt.Sprint("gone-", i)))
	}
}

var notes atomic.Uint64

// noteOf returns an incompressible string that differs on each call.
func noteOf(n int) string {
	b, rng := make([]byte, n), rand.New(rand.NewPCG(notes.Add(1), 1))
	for i := range b {
		b[i] = byte(' ' + rng.IntN(90))
	}
	return string(b)
}

// TestVacuum_SlowReaders vacuums while readers of every sort are paused in the middle of a read.
// Each must continue and receive everything once.
func TestVacuum_SlowReaders(t *testing.T) {
	long.SkipOnWindows(t, "vacuums")
	t.Parallel()
	path := filepath.Join(t.TempDir(), "game.db")
	db := dbtest.Open(t, path, smallJournal)
	s := counter.Register(t, db)
	crowded(t, s)
	reading, vacuumed := make(chan struct{}), make(chan struct{})
	read := func(next func(yield func(card string) bool) error) func() {
		return func() {
			n := 0
			err := next(func(card string) bool {
				if n == 0 {
					reading <- struct{}{}
					<-vacuumed
				}
				assert.Equal(t, fmt.Sprint(n), card)
				n++
				return true
			})
			assert.NoError(t, err)
			assert.Equal(t, 600, n)
		}
	}
	var all sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	all.Go(read(func(yield func(string) bool) error {
		for rec, err := range s.Events(ctx, "stays", savepoint.EventRange{}) {
			if err != nil {
				return err
			}
			yield(rec.Event.(counter.Counted).Card)
		}
		return nil
	}))
	all.Go(read(func(yield func(string) bool) error {
		n := 0
		for rec, err := range db.Feed(ctx, 0) {
			if err != nil {
				return err
			}
			if rec.ID == "stays" {
				yield(fmt.Sprint(rec.Seq - 1))
				if n++; n == 600 {
					return nil
				}
			}
		}
		return nil
	}))
	<-reading
	<-reading
	before := db.Stats()
	assert.Greater(t, before.FileFree, before.FileBytes/3)
	r, err := db.Vacuum(t.Context())
	require.NoError(t, err)
	assert.Less(t, r.After, r.Before/2)
	after := db.Stats()
	assert.Less(t, after.FileFree, after.FileBytes/10)
	assert.Less(t, after.FileBytes, before.FileBytes)
	close(vacuumed)
	all.Wait()
	require.NoError(t, db.Close())
	st, err := counter.Register(t, dbtest.Open(t, path, smallJournal)).Load(t.Context(), "stays")
	require.NoError(t, err)
	assert.EqualValues(t, 600, st.Value.N)

	_, err = dbtest.Open(t, savepoint.Memory, nil).Vacuum(t.Context())
	dbtest.AssertError(t, err, savepoint.ErrUnsupported, "savepoint: ", "vacuum: the database is not in a file")
	ended, end := context.WithCancel(t.Context())
	end()
	_, err = dbtest.Open(t, filepath.Join(t.TempDir(), "game.db"), nil).Vacuum(ended)
	dbtest.AssertError(t, err, context.Canceled, "savepoint: ")
}

// TestVacuum_AtOpen opens a file with a lot of free space. The file shrinks only if the option is
// set and the free fraction exceeds it.
func TestVacuum_AtOpen(t *testing.T) {
	long.SkipOnWindows(t, "vacuums")
	long.Sweep(t)
	t.Parallel()
	path := filepath.Join(t.TempDir(), "game.db")
	db := dbtest.Open(t, path, smallJournal)
	s := counter.Register(t, db)
	for i := range 600 {
		s.Go(t.Context(), fmt.Sprint("large-", i%40), counter.Counted{By: 1, Card: "7H", Note: noteOf(18_000)})
	}
	crowdedBy(t, s, func(id string) error { // After a purge, every Close would vacuum.
		_, err := s.Compact(t.Context(), id, savepoint.Latest())
		return err
	})
	require.NoError(t, db.Flush(t.Context()))
	raw := dbfile.Killed(t, path) // Close would compact the pages
	require.NoError(t, db.Close())
	require.NoError(t, os.WriteFile(path, raw, 0o600))
	db = dbtest.Open(t, path, smallJournal)
	st := db.Stats() // the free space depends on which checkpoints ran
	free := float64(st.FileFree) / float64(st.FileBytes)
	require.Greater(t, free, 0.15)
	require.NoError(t, db.Close())
	for _, share := range []float64{0, free + 0.1, free - 0.1} {
		var log bytes.Buffer
		require.NoError(t, os.WriteFile(path, raw, 0o600))
		db := dbtest.Open(t, path, &savepoint.Options{Journal: smallJournal.Journal, VacuumAtOpen: share, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if share == free-0.1 {
			require.Eventually(t, func() bool { return db.Stats().FileFree < 1<<20 }, 5*time.Minute, 10*time.Millisecond)
		}
		require.NoError(t, db.Close())
		assert.Equal(t, share == free-0.1, strings.Contains(log.String(), "vacuumed the file"), "%v: %s", share, &log)
	}
	stays, err := counter.Register(t, dbtest.Open(t, path, smallJournal)).Load(t.Context(), "stays")
	require.NoError(t, err)
	assert.EqualValues(t, 600, stays.Value.N)
}
