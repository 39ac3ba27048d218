//go:build slow

package bolt

import (
	"context"
	"io"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/ring"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// copySlowly copies e's file from front to back, and calls between 40 times. It blocks commits from
// when it opens the file until it has read the meta pages. Otherwise a busy host could commit many
// transactions in that time, when each group is a transaction.
func copySlowly(t *testing.T, e *Engine, to string, between func()) {
	t.Helper()
	var in *os.File
	var all []byte
	b := make([]byte, 64<<10)
	require.NoError(t, withoutWrites(e, func() (err error) {
		if in, err = os.Open(e.path); err == nil {
			waitFor(t, func() bool { return e.copies.held.Load() > 0 })
			_, err = io.ReadFull(in, b)
			all = append(all, b...)
		}
		return err
	}))
	defer in.Close()
	info, err := in.Stat()
	require.NoError(t, err)
	for next := int64(0); ; {
		n, err := io.ReadFull(in, b)
		all = append(all, b[:n]...)
		if err != nil {
			require.NoError(t, os.WriteFile(to, all, 0o600))
			return
		}
		if at := int64(len(all)); at >= next && at < info.Size() {
			next += info.Size() / 20
			between()
		}
	}
}

// TestCopyHold copies files while they are being written. During each copy the journal wraps
// several times, all machines change, and many transactions commit. Each copy must be intact, with
// a tiny journal, a growing journal, or none.
func TestCopyHold(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]config{
		"journal":       {journalBytes: 1 << 20, journalMaxBytes: 8 << 20},
		"tiny journal":  {journalBytes: 64 << 10},
		"no journal":    {},
		"fixed journal": {journalBytes: 512 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "journal")
			path := filepath.Join(t.TempDir(), "game.db")
			e, err := openWith(path, o)
			require.NoError(t, err)
			w := &transfers{e: e}
			ctx, stop := context.WithCancel(t.Context())
			var done sync.WaitGroup
			done.Go(func() { w.run(ctx, t) })
			waitFor(t, func() bool { return w.acked[0].Load() > 300 })
			var before [8]uint64
			for pair := range before {
				before[pair] = w.acked[pair].Load()
			}
			copied := path + ".copy"
			first := uint64(0)
			copySlowly(t, e, copied, func() {
				if first == 0 {
					first = lastCommit(t, e.handle)
				}
				at := w.acked[7].Load()
				waitFor(t, func() bool { return w.acked[7].Load() > at+10 && lastCommit(t, e.handle) > first+1 })
			})
			waitFor(t, func() bool { return e.copies.state().Now == 0 })
			stop()
			done.Wait()
			assert.Zero(t, e.copies.state().GivenUp)
			require.NoError(t, e.Close())

			a, err := openWith(copied, config{adoptCopy: true})
			require.NoError(t, err)
			r := a.report.Copy
			require.True(t, r.Complete, "%+v", r)
			require.NoError(t, a.Close())
			have := requireBackup(t, copied, engine.BackupReport{Pos: r.Pos})
			for pair := range before {
				assert.GreaterOrEqual(t, have[pair], before[pair], "pair %d", pair)
			}
			checkBolt(t, copied)
		})
	}
}

// lastCommit returns the ID of the latest transaction.
func lastCommit(t *testing.T, h *buckets.Handle) uint64 {
	tx, err := h.Begin(false)
	require.NoError(t, err)
	defer func() { require.NoError(t, tx.Rollback()) }()
	return tx.ID()
}

// TestCopyHold_Caps checks that a file that another program keeps open does not grow without bound
// and can still be closed. Abandoned holds are counted.
func TestCopyHold_Caps(t *testing.T) {
	for name, o := range map[string]config{
		"bytes": {journalBytes: 64 << 10, hold: holdLimits{bytes: 16 << 10}},
		"time":  {journalBytes: 64 << 10, hold: holdLimits{time: 50 * time.Millisecond}},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "game.db")
			e, err := openWith(path, o)
			require.NoError(t, err)
			w := &transfers{e: e}
			ctx, stop := context.WithCancel(t.Context())
			var done sync.WaitGroup
			done.Go(func() { w.run(ctx, t) })
			f, err := os.Open(path)
			require.NoError(t, err)
			defer f.Close()
			waitFor(t, func() bool { return e.copies.state().GivenUp > 0 })
			stop()
			done.Wait()
			require.NoError(t, e.Close())
		})
	}
}

// TestCopyHold_JournalReplaced starts retaining a tree while the file gets a new journal. The new
// journal's records must be retained, whether the hold sees the journal or the tree first.
func TestCopyHold_JournalReplaced(t *testing.T) {
	for _, treeFirst := range []bool{false, true} {
		path := filepath.Join(t.TempDir(), "game.db")
		e := openAt(t, path, config{journalBytes: 64 << 10, journalMaxBytes: 256 << 10})
		h := &e.copies
		old := e.journal.journal.Load()
		tree := heldTree{wanted: time.Now(), journal: old, after: old.State().Checkpointed}
		e.journal.targetSize.Store(128 << 10)
		require.NoError(t, e.journal.spare.prepare(e.journal))
		commitBolt(t, e, writeOf("a", 0, 3))
		now := e.journal.journal.Load()
		require.NotSame(t, old, now)
		replaced := h.latest
		if treeFirst {
			h.latest = heldTree{}
		}
		var err error
		tree.tx, err = e.handle.Begin(false)
		require.NoError(t, err)
		tree.id = tree.tx.ID()
		h.addTree(tree, now.State().Last)
		if treeFirst {
			h.journalReplaced(now, &ring.Ring{Root: replaced.root, Checkpointed: replaced.after})
		}
		for seq := uint64(3); seq < 15 && now.State().Kept == 0; seq++ {
			commitBolt(t, e, writeOf("a", seq, 1))
			require.NoError(t, e.journal.checkpoint(nil))
		}
		require.Positive(t, now.State().Kept, "the journal would be written over")
		h.abandonAll("the test has ended")
	}
}

// TestCopyHold_Remap checks that retained pages are released before bbolt remaps the file, because
// a remap waits for all read transactions.
func TestCopyHold_Remap(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	e, err := openWith(path, config{journalBytes: 64 << 10})
	require.NoError(t, err)
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	waitFor(t, func() bool { return e.copies.state().Now == 1 })
	e.handle.Margin = math.MaxInt64
	require.NoError(t, e.SetNote(t.Context(), "n", []byte("x")))
	assert.EqualValues(t, 1, e.copies.state().GivenUp)
	assert.Zero(t, e.copies.held.Load())
	require.NoError(t, e.Close())
}

// TestPause checks that a copy of a paused file is exact, opens without AdoptCopy, and contains
// everything that was committed. Writers wait during the pause, even if the function panics, and
// canceling ctx stops the wait.
func TestPause(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	e, err := openWith(path, config{journalBytes: 1 << 20})
	require.NoError(t, err)
	w := &transfers{e: e}
	ctx, stop := context.WithCancel(t.Context())
	var done sync.WaitGroup
	done.Go(func() { w.run(ctx, t) })
	for range long.Pick(2, 5) {
		var have [8]uint64
		require.NoError(t, e.Pause(t.Context(), func() error {
			before, err := os.ReadFile(path)
			require.NoError(t, err)
			time.Sleep(5 * time.Millisecond)
			after, err := os.ReadFile(path)
			require.NoError(t, err)
			require.Equal(t, before, after)
			for pair := range have {
				have[pair] = w.acked[pair].Load()
			}
			short, cancel := context.WithTimeout(ctx, time.Millisecond)
			defer cancel()
			require.ErrorIs(t, e.Pause(short, func() error { t.Error("it ran"); return nil }), context.DeadlineExceeded)
			return os.WriteFile(path+".copy", after, 0o600)
		}))
		c, err := openWith(path+".copy", config{})
		require.NoError(t, err)
		require.Zero(t, c.report.Replay.Groups)
		last := c.counters.Pos
		require.NoError(t, c.Close())
		copied := requireBackup(t, path+".copy", engine.BackupReport{Pos: last})
		for pair := range have {
			require.GreaterOrEqual(t, copied[pair], have[pair])
		}
		require.Panics(t, func() { _ = e.Pause(t.Context(), func() error { panic("no") }) })
	}
	stop()
	done.Wait()
	require.NoError(t, e.Close())
	require.ErrorIs(t, e.Pause(t.Context(), func() error { return nil }), engine.ErrClosed)
}

// TestCopyHold_EventsLost overflows the kernel's queue of open and close events while the engine
// cannot read them.
func TestCopyHold_EventsLost(t *testing.T) {
	long.Sweep(t)
	e := openAt(t, filepath.Join(t.TempDir(), "game.db"), config{})
	limit, err := os.ReadFile("/proc/sys/fs/inotify/max_queued_events")
	require.NoError(t, err)
	events, err := strconv.Atoi(strings.TrimSpace(string(limit)))
	require.NoError(t, err)
	if events > 1<<16 {
		t.Skip("the system keeps many events")
	}
	e.open.Lock()
	for range events/2 + 1000 {
		f, err := os.Open(e.path)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
	e.open.Unlock()
	waitFor(t, func() bool {
		e.copies.mu.Lock()
		defer e.copies.mu.Unlock()
		return e.copies.counts.Begun > 1 && e.copies.open == 0 && len(e.copies.trees) == 0
	})
}

// TestCopyHold_PagesAreUsedAgain checks that, while a tree is retained, the file grows only by the
// pages that differ from it, not with each transaction. Run it after each bbolt upgrade; see
// safeguard.NoteGrowth.
func TestCopyHold_PagesAreUsedAgain(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	e := openAt(t, path, config{})
	commitBolt(t, e, writeOf("a", 0, 1))
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	waitFor(t, func() bool { return e.copies.held.Load() > 0 })
	before := e.name.Size.Load()
	const transactions = 400
	for seq := range uint64(transactions) {
		commitBolt(t, e, writeOf("a", seq+1, 1))
	}
	assert.Less(t, e.name.Size.Load()-before, transactions*e.handle.PageSize()/2)
	assert.Zero(t, e.copies.state().GivenUp)
}
