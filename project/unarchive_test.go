//go:build slow

package project_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/project"
)

// A splitFork is a fork whose event 2 is in one archived segment, and whose events 4 and 5 are in the
// next. The events 0, 1 and 3 belong to another game.
type splitFork struct {
	archive.Archive
	s              *savepoint.Store[Score]
	archived, last uint64 // the positions of the events 2 and 5

	gets    int
	onOlder func(older, newer *archive.Segment) error // called for the second Get
	newer   *archive.Segment
}

func newSplitFork(t *testing.T, sweep func(*savepoint.DB)) *splitFork {
	f := &splitFork{Archive: archive.Dir(t.TempDir())}
	f.s = must(savepoint.Register(openWith(t, filepath.Join(t.TempDir(), "scores.db"), savepoint.Options{Archive: f}), scoreKind()))
	add(t, f.s, "a", 0, 1)
	must(f.s.Fork(t.Context(), "a", savepoint.Latest(), "fork"))
	f.archived = add(t, f.s, "fork", 2)
	must(f.s.Compact(t.Context(), "fork", savepoint.Latest()))
	add(t, f.s, "a", 3)
	f.last = add(t, f.s, "fork", 4, 5)
	must(f.s.Compact(t.Context(), "fork", savepoint.Latest()))
	sweep(f.s.DB())
	return f
}

func (f *splitFork) Get(ctx context.Context, kind, id string, to uint64, digest string) (*archive.Segment, error) {
	s, err := f.Archive.Get(ctx, kind, id, to, digest)
	if f.onOlder == nil || err != nil {
		return s, err
	}
	if f.gets++; f.gets == 1 {
		f.newer = s
		return s, nil
	}
	return s, f.onOlder(s, f.newer)
}

// stopHalfway runs an Unarchive that restores only the newer segment.
func (f *splitFork) stopHalfway(t *testing.T, onOlder func(older, newer *archive.Segment) error) {
	f.onOlder = onOlder
	rep, err := f.s.Unarchive(t.Context(), "fork")
	require.Error(t, err)
	require.Equal(t, 1, rep.Segments)
}

// project runs a projection from its saved position to the end.
func (f *splitFork) project(t *testing.T, batch int) *probe {
	p := launch(t, f.s.DB(), project.Options{Batch: batch, Aside: accepting.Aside}, nil)
	reach(t, f.s.DB(), "p", f.last)
	p.stop()
	return p
}

// spoilBase makes Unarchive stop only after it has read the older segment, as a kill does.
func spoilBase(older, _ *archive.Segment) error {
	older.Base = nil
	return nil
}

// No reader loses a restored record, and only one that lacks the older segment is told of it.
func TestRun_InterruptedUnarchive(t *testing.T) {
	sweptOrNot(t, func(t *testing.T, sweep func(*savepoint.DB)) {
		for _, batch := range []int{1, 256} {
			f := newSplitFork(t, sweep)
			f.stopHalfway(t, spoilBase)
			assert.Equal(t, 2, f.gets, "each segment is fetched once")
			p := f.project(t, batch)
			assert.Equal(t, []int{0, 1, 3, 4, 5}, scored(p))
			assert.Len(t, p.setAside(), 1)

			require.NoError(t, f.s.DB().SaveFeedPos(t.Context(), "p", f.archived))
			p = f.project(t, batch)
			assert.Equal(t, []int{3, 4, 5}, scored(p))
			assert.Empty(t, p.setAside())
		}
	})
}

func vacuum(db *savepoint.DB) { must(db.Vacuum(context.Background())) }

// A projection has skipped the older segment, and has stopped at the marker that Unarchive removes.
func TestRun_StoppedBeforeAnInterruptedUnarchive(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	between := func() { cancel() }
	db, s, _ := threeSegments(t, vacuum, &between)
	require.ErrorIs(t, launch(t, db, project.Options{Batch: 1}, nil).wait(), savepoint.ErrCompacted)
	rep, err := s.Unarchive(ctx, "fork")
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, 1, rep.Segments)
	assert.NotZero(t, db.Stats().Feeds["p"].Losses)
}

// Without the older segment's position, the first restored record is reported as archived too.
func TestRun_UnarchiveLacksTheOlderSegment(t *testing.T) {
	for name, onOlder := range map[string]func(older, newer *archive.Segment) error{
		"unreadable": func(_, _ *archive.Segment) error { return os.ErrPermission },
		"wrong":      func(older, newer *archive.Segment) error { *older = *newer; return nil },
	} {
		t.Run(name, func(t *testing.T) {
			f := newSplitFork(t, vacuum)
			f.stopHalfway(t, onOlder)
			p := f.project(t, 256)
			assert.Equal(t, []int{0, 1, 3, 5}, scored(p))
			require.Len(t, p.setAside(), 1)
			assert.ErrorContains(t, p.setAside()[0].err, fmt.Sprintf("records up to seq %d ", f.newer.After+1))
		})
	}
}

func TestUnarchive_CompactionWhileItFetchesAhead(t *testing.T) {
	f := newSplitFork(t, vacuum)
	f.last = add(t, f.s, "fork", 6)
	f.onOlder = func(_, _ *archive.Segment) error {
		f.onOlder = nil
		_, err := f.s.Compact(t.Context(), "fork", savepoint.Latest())
		return err
	}
	must(f.s.Unarchive(t.Context(), "fork"))
	assert.Equal(t, upTo(7), scored(f.project(t, 256)))
}

// A projection has skipped the older segment, and has stopped at the record that stands for it.
func TestRun_StoppedBeforeARepeatedUnarchive(t *testing.T) {
	f := newSplitFork(t, vacuum)
	f.stopHalfway(t, func(_, _ *archive.Segment) error { return os.ErrPermission })
	require.ErrorIs(t, launch(t, f.s.DB(), project.Options{Batch: 1}, nil).wait(), savepoint.ErrCompacted)
	f.onOlder = nil
	must(f.s.Unarchive(t.Context(), "fork"))
	assert.NotZero(t, f.s.DB().Stats().Feeds["p"].Losses)
}

func TestRun_OlderSegmentIsMissingForAWhile(t *testing.T) {
	f := newSplitFork(t, vacuum)
	f.stopHalfway(t, spoilBase)
	f.onOlder = func(_, _ *archive.Segment) error { return archive.ErrNotFound }
	_, err := f.s.Unarchive(t.Context(), "fork")
	require.ErrorIs(t, err, savepoint.ErrNotFound)
	assert.Len(t, f.project(t, 256).setAside(), 1)
}

// A compaction makes Unarchive start again. The projection has read the new segment by then.
func TestRun_UpToDateWhenUnarchiveStartsAgain(t *testing.T) {
	e := faulty.WrapMemory(memory.New(), faulty.Fault{Feed: func(c faulty.Feed) (uint64, error) {
		c.Limit = 0 // An omitted marker must not count.
		yield := c.Yield
		c.Yield = func(r engine.Record) error {
			if errors.Is(r.Err, engine.ErrTrimmed) { // as after a sweep
				return nil
			}
			return yield(r)
		}
		return c.Run()
	}})
	db := openWith(t, "scores", savepoint.Options{Engine: e, Archive: archive.Dir(t.TempDir())})
	s := must(savepoint.Register(db, scoreKind()))
	launch(t, db, project.Options{}, nil)
	playAndArchive := func() {
		reach(t, db, "p", add(t, s, "a", 1))
		must(s.Compact(t.Context(), "a", savepoint.Latest()))
	}
	playAndArchive()
	interrupted := false
	e.Inject(onCalls(func(_ context.Context, call string) error {
		if call == "read archived" && !interrupted {
			interrupted = true
			playAndArchive()
		}
		return nil
	}))
	assert.Equal(t, 2, must(s.Unarchive(t.Context(), "a")).Segments)
	assert.Zero(t, db.Stats().Feeds["p"].Losses)
}
