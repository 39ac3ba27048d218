//go:build slow

package project_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/project"
)

// catchUp runs a projection until it has handled a new record, and returns the records that were
// reported as lost, as "ID/Seq".
func catchUp(t *testing.T, s *savepoint.Store[Score], o project.Options) (lost []string) {
	t.Helper()
	o.Aside = accepting.Aside
	p := launch(t, s.DB(), o, nil)
	reach(t, s.DB(), "p", add(t, s, "marker", 0))
	p.stop()
	for _, a := range p.setAside() {
		assert.ErrorIs(t, a.err, savepoint.ErrCompacted)
		lost = append(lost, fmt.Sprint(a.ID, "/", a.Seq))
	}
	return lost
}

func TestRun_EachLossOnce(t *testing.T) {
	for _, where := range []string{"memory", "file", "erasable"} {
		for _, batch := range []int{1, 256} {
			t.Run(fmt.Sprint(where, " ", batch), func(t *testing.T) {
				long.Sample(t, where == "memory" || (where == "file" && batch == 256))
				ctx, path, k, o := t.Context(), filepath.Join(t.TempDir(), "scores.db"), scoreKind(), project.Options{Batch: batch}
				if k.Erasable = where == "erasable"; where == "memory" {
					path = savepoint.Memory
				}
				s := must(savepoint.Register(openWith(t, path, savepoint.Options{KeyStore: keystore.Dir(t.TempDir())}), k))
				compact := func(id string) { must(s.Compact(ctx, id, savepoint.Latest())) }
				for i := range 4 {
					add(t, s, "a", i)
					add(t, s, "b", i)
					add(t, s, "read", i)
				}
				compact("a")
				compact("b")
				assert.Equal(t, []string{"a/1", "b/1"}, catchUp(t, s, o), "a new projection")

				compact("read")
				require.NoError(t, s.Purge(ctx, "b"))
				assert.Empty(t, catchUp(t, s, o), "it had read these")

				add(t, s, "a", 1, 2)
				compact("a")
				add(t, s, "read", 1)
				add(t, s, "compacted first", 1, 2)
				compact("compacted first")
				add(t, s, "reborn", 1, 2, 3)
				for _, id := range []string{"reborn", "read", "compacted first"} {
					require.NoError(t, s.Purge(ctx, id))
				}
				add(t, s, "reborn", 1)
				assert.Equal(t, []string{"a/5", "/5", "/2", "/3"}, catchUp(t, s, o))
				assert.Empty(t, catchUp(t, s, o))
				assert.EqualValues(t, 6, s.DB().Stats().Feeds["p"].Losses)
			})
		}
	}
}

func TestRun_LossesWithinOneRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, s := open(t, savepoint.Memory)
		proceed := make(chan struct{})
		p := launch(t, db, accepting, func(context.Context, []savepoint.AnyRecord) error { <-proceed; return nil })
		for round := range 3 {
			add(t, s, "in hand", round)
			synctest.Wait()
			add(t, s, "m", 1, 2, 3)
			must(s.Compact(t.Context(), "m", savepoint.Latest()))
			require.NoError(t, s.Purge(t.Context(), "in hand")) // The handler already has its record.
			proceed <- struct{}{}
			synctest.Wait()
			require.Len(t, p.setAside(), round+1)
			assert.EqualValues(t, 3*round+1, p.setAside()[round].Seq)
		}
	})
}

// Without Aside, Run stops before a compacted record, so that Unarchive can repair the loss.
func TestRun_ContinuesAfterUnarchive(t *testing.T) {
	db := openWith(t, savepoint.Memory, savepoint.Options{Archive: archive.Dir(t.TempDir())})
	s := must(savepoint.Register(db, scoreKind()))
	add(t, s, "a", 0)
	add(t, s, "b", 1)
	last := add(t, s, "a", 2)
	must(s.Compact(t.Context(), "a", savepoint.Latest()))
	require.ErrorIs(t, launch(t, db, project.Options{}, nil).wait(), savepoint.ErrCompacted)
	must(s.Unarchive(t.Context(), "a"))
	p := launch(t, db, project.Options{}, nil)
	reach(t, db, "p", last)
	assert.Equal(t, upTo(3), p.points())
}

// The same holds after a vacuum has swept the index, for a new projection and for one that lags.
func TestRun_ContinuesAfterSweep(t *testing.T) {
	for _, read := range []int{0, 3} {
		db := openWith(t, filepath.Join(t.TempDir(), "scores.db"), savepoint.Options{Archive: archive.Dir(t.TempDir())})
		s := must(savepoint.Register(db, scoreKind()))
		if read > 0 {
			p := launch(t, db, project.Options{}, nil)
			reach(t, db, "p", add(t, s, "a", upTo(read)...))
			p.stop()
		}
		unread := upTo(8)[read:]
		var last uint64
		for i, n := range unread {
			last = add(t, s, []string{"a", "b"}[i%2], n)
		}
		must(s.Compact(t.Context(), "a", savepoint.Latest()))
		must(db.Vacuum(t.Context()))
		require.ErrorIs(t, launch(t, db, project.Options{}, nil).wait(), savepoint.ErrCompacted)
		must(s.Unarchive(t.Context(), "a"))
		p := launch(t, db, project.Options{}, nil)
		reach(t, db, "p", last)
		assert.Equal(t, unread, p.points())
		assert.Zero(t, db.Stats().Feeds["p"].Losses)
	}
}

// A projection that goes back into a swept range passes records, which Unarchive must report.
func TestRun_BackIntoSweptRange(t *testing.T) {
	db := openWith(t, filepath.Join(t.TempDir(), "scores.db"), savepoint.Options{Archive: archive.Dir(t.TempDir())})
	s := must(savepoint.Register(db, scoreKind()))
	first := add(t, s, "a", 0)
	for i, id := range []string{"a", "b", "a"} {
		add(t, s, id, i+1)
	}
	must(s.Compact(t.Context(), "a", savepoint.Latest()))
	must(db.Vacuum(t.Context()))
	require.NoError(t, db.SaveFeedPos(t.Context(), "p", first))
	require.ErrorIs(t, launch(t, db, project.Options{}, nil).wait(), savepoint.ErrCompacted)
	must(s.Unarchive(t.Context(), "a"))
	assert.EqualValues(t, 1, db.Stats().Feeds["p"].Losses)
}

// A machine that keeps only its latest records does not make the file grow, although a projection
// has read them all.
func TestRun_RemovedRecordsLeaveTheFile(t *testing.T) {
	long.Sweep(t)
	const records = 5000
	db, s := open(t, filepath.Join(t.TempDir(), "scores.db"))
	launch(t, db, project.Options{}, nil)
	var sizes []int64
	for range 3 {
		reach(t, db, "p", add(t, s, "a", upTo(records)...))
		must(s.Compact(t.Context(), "a", savepoint.Latest()))
		must(db.Vacuum(t.Context()))
		for _, b := range must(db.Buckets(t.Context())).Buckets {
			if b.Name == "positions" {
				sizes = append(sizes, b.ValueBytes)
			}
		}
	}
	assert.Less(t, sizes[2], int64(500))
}

func TestRun_Purge(t *testing.T) {
	setup := func(t *testing.T) (*faulty.Memory, *savepoint.Store[Score]) {
		store := faulty.NewMemory()
		s := must(savepoint.Register(openWith(t, "scores", savepoint.Options{Engine: store}), scoreKind()))
		catchUp(t, s, project.Options{})
		add(t, s, "m", 1)
		return store, s
	}
	bubble(t, "without Aside", func(t *testing.T) {
		_, s := setup(t)
		require.NoError(t, s.Purge(t.Context(), "m"))
		p := launch(t, s.DB(), project.Options{}, nil)
		synctest.Wait()
		assert.NoError(t, p.ended())
		assert.Equal(t, []string{"projection_skipped"}, reasons(s.DB()), "although no record follows")
	})
	for _, call := range []string{"commit", "write purges"} {
		bubble(t, "failed "+call, func(t *testing.T) {
			store, s := setup(t)
			heal := store.Inject(onCalls(failing(call, fmt.Errorf("%w: %w", engine.ErrDiskFull, engine.ErrNothingStored))))
			require.ErrorIs(t, s.Purge(t.Context(), "m"), savepoint.ErrDiskFull)
			heal()
			add(t, s, "other", 1) // its purge leaves a gap in the feed
			require.NoError(t, s.Purge(t.Context(), "other"))
			assert.Len(t, catchUp(t, s, project.Options{}), 1)
		})
	}
	bubble(t, "between retries", func(t *testing.T) {
		_, s := setup(t)
		p := launch(t, s.DB(), accepting, func(context.Context, []savepoint.AnyRecord) error { return savepoint.ErrUnavailable })
		pass(time.Minute)
		require.NoError(t, s.Purge(t.Context(), "m"))
		pass(2 * time.Minute)
		require.Len(t, p.setAside(), 1)
		assert.ErrorIs(t, p.setAside()[0].err, savepoint.ErrNotFound)
	})
	bubble(t, "nothing to lose", func(t *testing.T) {
		store, s := setup(t)
		k := gameKind
		k.Strategy = savepoint.SnapshotOnly
		games := must(savepoint.Register(s.DB(), k))
		must(games.Append(t.Context(), "g", Won{"ann"}))
		require.NoError(t, games.Purge(t.Context(), "g"))
		assert.Nil(t, must(store.Note(t.Context(), "purges")))
	})
	bubble(t, "corrupt bookkeeping", func(t *testing.T) {
		store, s := setup(t)
		require.NoError(t, store.SetNote(t.Context(), "purges", []byte{0xc1}))
		require.NoError(t, s.Purge(t.Context(), "m"))
		assert.Equal(t, []string{"/1"}, catchUp(t, s, project.Options{}))
	})
	t.Run("bounded", func(t *testing.T) {
		long.Sweep(t)
		store, s := setup(t)
		purge := func(n int) int {
			for range n {
				add(t, s, "m", 1)
				require.NoError(t, s.Purge(t.Context(), "m"))
			}
			return len(must(store.Note(t.Context(), "purges")))
		}
		purge(1005)
		p := launch(t, s.DB(), accepting, nil)
		reach(t, s.DB(), "p", add(t, s, "marker", 0))
		p.stop()
		require.Len(t, p.setAside(), 1000)
		assert.ErrorContains(t, p.setAside()[0].err, "up to 6 machines")
		assert.Less(t, purge(1), 100, "entries that every projection has passed are dropped")
	})
}

func TestRun_PurgeLeavesNoID(t *testing.T) {
	path := filepath.Join(t.TempDir(), "scores.db")
	db := openWith(t, path, savepoint.Options{NoCompression: true})
	s := must(savepoint.Register(db, scoreKind()))
	catchUp(t, s, project.Options{})
	add(t, s, "private-name", 1)
	require.NoError(t, s.Purge(t.Context(), "private-name"))
	require.NoError(t, db.Close())
	assert.NotContains(t, string(must(os.ReadFile(path))), "private-name")
	s = must(savepoint.Register(openWith(t, path, savepoint.Options{}), scoreKind()))
	assert.Equal(t, []string{"/1"}, catchUp(t, s, project.Options{}))
}
