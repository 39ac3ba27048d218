//go:build slow

package operations_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// closingKind stores snapshots only at close.
func closingKind() savepoint.Kind[tally.State] {
	return tally.Kind("tally", savepoint.Hybrid, savepoint.SnapshotPolicy{Events: -1, Every: -1})
}

// moveAll makes one move in each of the first n games, without waiting for the disk.
func moveAll(ctx context.Context, s *savepoint.Store[tally.State], n int) {
	for i := range n {
		s.Go(ctx, fmt.Sprint("g", i), tally.Added{N: 1})
	}
}

// countSnapshots counts the snapshots that f stores from now on.
func countSnapshots(f *faulty.Engine) *atomic.Int64 {
	n := new(atomic.Int64)
	f.Inject(faulty.Fault{Commit: func(c faulty.Commit) error {
		err := c.Run()
		for _, s := range c.Steps {
			for _, w := range s.Writes {
				n.Add(int64(len(w.Snapshots)))
			}
		}
		return err
	}})
	return n
}

func withLastCall(ctx context.Context, fn func() error) context.Context {
	return succession.WithLeaving(ctx, succession.Leaving{LastCall: fn})
}

func TestDB_Shutdown_StoresSnapshotsWhileWritesSucceed(t *testing.T) {
	for name, k := range map[string]savepoint.Kind[tally.State]{"Hybrid": closingKind(), "SnapshotOnly": tally.SnapshotOnly(24 * time.Hour)} {
		t.Run(name, func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				f := faulty.New()
				db, s := tally.OpenFaulty(t, f, savepoint.Options{}, k)
				moveAll(ctx, s, 500)
				require.NoError(t, db.Flush(ctx))
				moveAll(ctx, s, 500)
				synctest.Wait()
				snapshots := countSnapshots(f)
				require.NoError(t, db.Shutdown(withLastCall(ctx, func() error {
					assert.EqualValues(t, 500, snapshots.Swap(0), "before writes are rejected")
					moveAll(ctx, s, 3)
					return nil
				})))
				assert.EqualValues(t, 3, snapshots.Load(), "afterwards")
			})
		})
	}
}

func TestDB_Close_MoveDuringTheSnapshots(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, closingKind())
		moveAll(ctx, s, 1000)
		require.NoError(t, db.Flush(ctx))
		snapshots := countSnapshots(f)
		f.Inject(faulty.SlowCommits(time.Millisecond))
		closed := make(chan error)
		go func() { closed <- db.Close() }()
		synctest.Wait()
		_, err := s.Append(ctx, "g0", tally.Added{N: 1})
		require.NoError(t, err)
		assert.Less(t, snapshots.Load(), int64(300), "the move does not wait for all snapshots")
		require.NoError(t, <-closed)
		assert.EqualValues(t, 1001, snapshots.Load(), "only the game that has moved gets a second one")
		_, err = s.Append(ctx, "g0", tally.Added{N: 1})
		require.ErrorIs(t, err, savepoint.ErrClosed)
	})
}

// Without writers, the snapshots are not split into many small commits.
func TestDB_Close_IdleDatabase(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, closingKind())
		moveAll(ctx, s, 4000)
		require.NoError(t, db.Flush(ctx))
		snapshots, commits := countSnapshots(f), new(atomic.Int64)
		f.Inject(faulty.BeforeCommit(func() { commits.Add(1); time.Sleep(time.Millisecond) }))
		require.NoError(t, db.Close())
		assert.EqualValues(t, 4000, snapshots.Load())
		assert.Less(t, commits.Load(), int64(30))
	})
}

func TestDB_Close_WritersThatNeverStop(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New(faulty.KeepOpen())
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, closingKind())
		const games = 200
		moveAll(ctx, s, games)
		require.NoError(t, db.Flush(ctx))
		f.Inject(faulty.SlowCommits(time.Millisecond))
		snapshots := countSnapshots(f)
		acknowledged := make(chan int, games)
		for i := range games {
			go func() {
				n := 1
				for ; ; n++ {
					if _, err := s.Append(ctx, fmt.Sprint("g", i), tally.Added{N: 1}); err != nil {
						assert.ErrorIs(t, err, savepoint.ErrClosed)
						break
					}
				}
				acknowledged <- n
			}()
		}
		began := time.Now()
		require.NoError(t, db.Close())
		assert.Less(t, time.Since(began), time.Second, "of the bubble's clock: the rounds end by themselves")
		assert.LessOrEqual(t, snapshots.Load(), int64(3*games))

		db, s = tally.OpenFaulty(t, f, savepoint.Options{}, closingKind())
		defer db.Close()
		missing := 0
		for i := range games {
			st, err := s.Load(ctx, fmt.Sprint("g", i))
			require.NoError(t, err)
			missing += <-acknowledged - st.Value.Count
		}
		assert.Zero(t, missing)
	})
}

func TestDB_Shutdown_ReportsAnEarlyFailure(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, closingKind())
		moveAll(ctx, s, 100)
		require.NoError(t, db.Flush(ctx))
		f.Inject(faulty.FailCommits(faulty.ErrDisk))
		require.ErrorContains(t, db.Close(), faulty.ErrDisk.Error())
	})
}

func TestDB_Shutdown_LastCallFails(t *testing.T) {
	path, ctx := filepath.Join(t.TempDir(), "games.db"), t.Context()
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s, err := savepoint.Register(db, closingKind())
	require.NoError(t, err)
	moveAll(ctx, s, 100)
	errStay := errors.New("stay")
	require.ErrorIs(t, db.Shutdown(withLastCall(ctx, func() error { return errStay })), errStay)
	head, err := s.Append(ctx, "g0", tally.Added{N: 1})
	require.NoError(t, err)
	assert.EqualValues(t, 2, head.Seq)
	require.NoError(t, db.Close())
}

// Recorded games need no snapshots, but the moves that arrive during a checkpoint still get another
// one before the pause, as long as that shortens the pause.
func TestDB_Shutdown_RepeatsTheCheckpoint(t *testing.T) {
	type moves struct{ recorded, unrecorded int }
	for name, c := range map[string]struct {
		during      []moves // each checkpoint
		checkpoints int
	}{
		"few moves":           {[]moves{{recorded: 10}}, 1},
		"ever fewer moves":    {[]moves{{recorded: 100}, {recorded: 50}}, 3},
		"as many moves":       {[]moves{{recorded: 100}, {recorded: 100}}, 2},
		"machines become due": {[]moves{{recorded: 100}, {unrecorded: 50}}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			k := closingKind()
			k.Name = "recorded"
			k.Recorded, k.Unrecorded = true, false
			recorded := dbtest.OpenKind(t, dbtest.NewPath(t), savepoint.Options{}, k)
			db, ctx := recorded.DB(), t.Context()
			unrecorded, err := savepoint.Register(db, closingKind())
			require.NoError(t, err)

			checkpoints := 0
			play := func() {
				if checkpoints < len(c.during) {
					moveAll(ctx, recorded, c.during[checkpoints].recorded)
					moveAll(ctx, unrecorded, c.during[checkpoints].unrecorded)
					assert.NoError(t, db.Flush(ctx))
				}
				checkpoints++
			}
			require.NoError(t, db.Shutdown(succession.WithLeaving(ctx, succession.Leaving{Checkpointed: play})))
			assert.Equal(t, c.checkpoints, checkpoints)
		})
	}
}

// During a handover, the journal is emptied before writes are rejected, the file keeps its size,
// and the successor does not read the entire file.
func TestDB_Shutdown_HandsTheFileOver(t *testing.T) {
	path, ctx := filepath.Join(t.TempDir(), "games.db"), t.Context()
	size := func() int64 {
		info, err := os.Stat(path)
		require.NoError(t, err)
		return info.Size()
	}
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s, err := savepoint.Register(db, closingKind())
	require.NoError(t, err)
	for i := range 300 {
		s.Go(ctx, fmt.Sprint("g", i), tally.Added{N: 1, Slot: strings.Repeat("x", 100)})
	}
	var before int64
	require.NoError(t, db.Shutdown(withLastCall(ctx, func() error {
		content, err := os.ReadFile(path)
		if before = size(); runtime.GOOS == "windows" { // There the file is as long as its map.
			return nil
		}
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(path+".copy", content, 0o600))
		copied, err := savepoint.Open(path+".copy", &savepoint.Options{AdoptCopy: true})
		require.NoError(t, err)
		assert.Zero(t, copied.OpenReport().Replay.Groups, "groups that only the journal contains")
		return copied.Close()
	})))
	assert.GreaterOrEqual(t, size(), before)

	finished := make(chan struct{})
	close(finished)
	db, err = savepoint.OpenContext(succession.WithArriving(ctx, finished), path, nil)
	require.NoError(t, err)
	assert.True(t, db.OpenReport().Clean)
	assert.False(t, db.OpenReport().Check.Whole)
	assert.Zero(t, db.OpenReport().Content.Entries, "heads that Open has read")
	require.NoError(t, db.Close())
	if runtime.GOOS == "linux" { // Only Linux reserves space, which Close gives back.
		assert.Less(t, size(), before, "an ordinary Close shortens the file")
	}

	db, err = savepoint.Open(path, nil)
	require.NoError(t, err)
	assert.True(t, db.OpenReport().Check.Whole, "an ordinary Open checks a small file entirely")
	require.NoError(t, db.Close())
}

func TestDB_Shutdown_KeepsOneFinalSnapshot(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New(faulty.KeepOpen())
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, closingKind())
		moveAll(ctx, s, 100)
		require.NoError(t, db.Flush(ctx))
		require.NoError(t, db.Shutdown(withLastCall(ctx, func() error { moveAll(ctx, s, 1); return nil })))

		db, s = tally.OpenFaulty(t, f, savepoint.Options{}, closingKind())
		defer db.Close()
		var seqs []uint64
		for snapshot, err := range s.Snapshots(ctx, "g0", savepoint.SnapshotRange{}) {
			require.NoError(t, err)
			seqs = append(seqs, snapshot.Seq)
		}
		assert.ElementsMatch(t, []uint64{0, 2}, seqs)
	})
}

func TestDB_Shutdown_KeepsARequestedSnapshot(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New(faulty.KeepOpen())
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, closingKind())
		moveAll(ctx, s, 100)
		require.NoError(t, db.Flush(ctx))
		require.NoError(t, db.Shutdown(withLastCall(ctx, func() error {
			_, err := s.Snapshot(ctx, "g0", savepoint.Because("end of the round"))
			moveAll(ctx, s, 1)
			return err
		})))

		db, s = tally.OpenFaulty(t, f, savepoint.Options{}, closingKind())
		defer db.Close()
		var seqs []uint64
		for snapshot, err := range s.Snapshots(ctx, "g0", savepoint.SnapshotRange{}) {
			require.NoError(t, err)
			seqs = append(seqs, snapshot.Seq)
		}
		assert.ElementsMatch(t, []uint64{0, 1, 2}, seqs)
	})
}
