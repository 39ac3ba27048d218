//go:build slow

package project_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/project"
)

func openArchived(t *testing.T, log io.Writer) (*savepoint.DB, *savepoint.Store[Score]) {
	o := savepoint.Options{Archive: archive.Dir(t.TempDir()), Logger: slog.New(slog.NewTextHandler(log, nil))}
	db := must(savepoint.Open(filepath.Join(t.TempDir(), "scores.db"), &o))
	t.Cleanup(func() { db.Close() })
	return db, must(savepoint.Register(db, scoreKind()))
}

// readFeed reads the positions after from, up to last. told reports whether it met ErrCompacted.
func readFeed(t *testing.T, db *savepoint.DB, from, last uint64) (got []int, told bool) {
	for r, err := range db.Feed(t.Context(), from) {
		if errors.Is(err, savepoint.ErrCompacted) {
			told = true
		} else {
			require.NoError(t, err)
			got = append(got, r.Event.(Scored).Points)
		}
		if r.Pos >= last {
			break
		}
	}
	return got, told
}

// sweptOrNot runs a test without and with a sweep of the index.
func sweptOrNot(t *testing.T, test func(t *testing.T, sweep func(*savepoint.DB))) {
	t.Run("not swept", func(t *testing.T) { test(t, func(*savepoint.DB) {}) })
	t.Run("swept", func(t *testing.T) {
		test(t, vacuum)
	})
}

// A reader that is catching up while a machine is unarchived may not be told what it has skipped,
// so the log says which readers that concerns.
func TestFeed_UnarchivedWhileCatchingUp(t *testing.T) {
	sweptOrNot(t, func(t *testing.T, sweep func(*savepoint.DB)) {
		var log bytes.Buffer
		db, s := openArchived(t, &log)
		stopped := add(t, s, "a", 0)
		add(t, s, "a", 1)
		middle := add(t, s, "b", 2)
		last := add(t, s, "a", 3)
		must(s.Compact(t.Context(), "a", savepoint.Latest()))
		sweep(db)
		before, toldBefore := readFeed(t, db, stopped, middle)
		must(s.Unarchive(t.Context(), "a"))
		after, toldAfter := readFeed(t, db, middle, last)
		require.NoError(t, db.Close())
		assert.Equal(t, []int{2, 3}, append(before, after...))
		assert.Equal(t, strings.HasSuffix(t.Name(), "not_swept"), toldBefore || toldAfter)
		assert.Contains(t, log.String(), fmt.Sprint("last_position=", last))
	})
}

// A new projection receives the archived records of a fork, whose log does not start at 1, or is
// told that it has lost them.
func TestRun_ForkContinuesAfterSweep(t *testing.T) {
	sweptOrNot(t, func(t *testing.T, sweep func(*savepoint.DB)) {
		db, s := openArchived(t, io.Discard)
		add(t, s, "a", 0, 1)
		must(s.Fork(t.Context(), "a", savepoint.Latest(), "fork"))
		add(t, s, "fork", 2)
		add(t, s, "a", 3)
		last := add(t, s, "fork", 4)
		must(s.Compact(t.Context(), "fork", savepoint.Latest()))
		sweep(db)
		var got []int
		run := func() error {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			return project.Run(ctx, db, "p", func(_ context.Context, records []savepoint.AnyRecord) error {
				for _, r := range records {
					if e, ok := r.Event.(Scored); ok {
						got = append(got, e.Points)
					}
					if r.Pos == last {
						stop()
					}
				}
				return nil
			}, &project.Options{Logger: quiet})
		}
		require.ErrorIs(t, run(), savepoint.ErrCompacted)
		before := db.Stats().Feeds["p"].Losses
		must(s.Unarchive(t.Context(), "fork"))
		reported := db.Stats().Feeds["p"].Losses > before
		require.ErrorIs(t, run(), context.Canceled)
		assert.NotEqual(t, slices.Equal(upTo(5), got), reported, "it has received %v", got)
	})
}

// A projection that has passed one archive segment, and stops before the next, receives the records
// after Unarchive or is told that it has lost them.
func TestRun_StopsBetweenSweptSegments(t *testing.T) {
	sweptOrNot(t, func(t *testing.T, sweep func(*savepoint.DB)) {
		db, s := openArchived(t, io.Discard)
		first := add(t, s, "a", 0)
		add(t, s, "a", 1, 2)
		must(s.Compact(t.Context(), "a", savepoint.Latest()))
		add(t, s, "b", 3)
		last := add(t, s, "a", 4)
		must(s.Compact(t.Context(), "a", savepoint.Latest()))
		sweep(db)
		require.NoError(t, db.SaveFeedPos(t.Context(), "p", first))
		stopped := launch(t, db, project.Options{}, nil)
		require.ErrorIs(t, stopped.wait(), savepoint.ErrCompacted)
		before := db.Stats().Feeds["p"].Losses
		must(s.Unarchive(t.Context(), "a"))
		reported := db.Stats().Feeds["p"].Losses > before
		p := launch(t, db, project.Options{}, nil)
		reach(t, db, "p", last)
		if !reported {
			assert.Equal(t, []int{1, 2, 3, 4}, append(stopped.points(), p.points()...))
		}
	})
}

// Unarchive reports a loss only for a projection that reads the kind.
func TestRun_UnarchiveOfAnIgnoredKindIsNoLoss(t *testing.T) {
	for _, kinds := range [][]string{{"other"}, {"other", "score"}, nil} {
		t.Run(fmt.Sprint(kinds), func(t *testing.T) {
			db, s := openArchived(t, io.Discard)
			kind := scoreKind()
			kind.Name = "other"
			other := must(savepoint.Register(db, kind))
			add(t, s, "a", 0, 1)
			among := add(t, other, "b", 2, 3)
			add(t, s, "a", 4)
			must(s.Compact(t.Context(), "a", savepoint.Latest()))
			must(db.Vacuum(t.Context()))

			waiting := make(chan struct{})
			o := project.Options{Kinds: kinds, Batch: 1, Aside: func(savepoint.AnyRecord, error) error { return nil }}
			launch(t, db, o, func(ctx context.Context, records []savepoint.AnyRecord) error {
				if records[0].Pos == among {
					close(waiting)
					<-ctx.Done()
				}
				return ctx.Err()
			})
			<-waiting
			before := db.Stats().Feeds["p"].Losses
			must(s.Unarchive(t.Context(), "a"))
			reported := db.Stats().Feeds["p"].Losses > before
			assert.Equal(t, kinds == nil || slices.Contains(kinds, "score"), reported)
		})
	}
}

// Unarchive may come while the handler has a batch that lies beyond archived records. The saved
// position is then still before them.
func TestRun_UnarchiveDuringABatch(t *testing.T) {
	sweptOrNot(t, func(t *testing.T, sweep func(*savepoint.DB)) {
		db, s, among, last := archivedFork(t, sweep)
		waiting, restored := make(chan struct{}), make(chan struct{})
		o := accepting
		o.Batch = 1
		p := launch(t, db, o, func(ctx context.Context, records []savepoint.AnyRecord) error {
			if records[0].Pos == among {
				close(waiting)
				select {
				case <-restored:
				case <-ctx.Done():
				}
			}
			return ctx.Err()
		})
		<-waiting
		must(s.Unarchive(t.Context(), "fork"))
		close(restored)
		reach(t, db, "p", last)
		if db.Stats().Feeds["p"].Losses == 0 {
			assert.ElementsMatch(t, upTo(5), scored(p), "no loss is reported")
		}
	})
}

// archivedFork archives the events 2 and 4 of a fork. The event at position among lies between them.
func archivedFork(t *testing.T, sweep func(*savepoint.DB)) (db *savepoint.DB, s *savepoint.Store[Score], among, last uint64) {
	db, s = openArchived(t, io.Discard)
	add(t, s, "a", 0, 1)
	must(s.Fork(t.Context(), "a", savepoint.Latest(), "fork"))
	add(t, s, "fork", 2)
	among = add(t, s, "a", 3)
	last = add(t, s, "fork", 4)
	must(s.Compact(t.Context(), "fork", savepoint.Latest()))
	sweep(db)
	return db, s, among, last
}

// scored returns the points of the events that the probes have received.
func scored(probes ...*probe) (got []int) {
	for _, p := range probes {
		for _, r := range p.received() {
			if e, ok := r.Event.(Scored); ok {
				got = append(got, e.Points)
			}
		}
	}
	return got
}

// A marker in the page does not count the loss if the projection stops at it. It has saved a
// position among the records by then, and a second Unarchive has nothing to restore.
func TestRun_UnarchiveDuringABatchBeforeAStop(t *testing.T) {
	sweptOrNot(t, func(t *testing.T, sweep func(*savepoint.DB)) {
		db, s, _, last := archivedFork(t, sweep)
		stopped := launch(t, db, project.Options{}, func(ctx context.Context, _ []savepoint.AnyRecord) error {
			_, err := s.Unarchive(ctx, "fork")
			return err
		})
		require.ErrorIs(t, stopped.wait(), savepoint.ErrCompacted)
		_, _ = s.Unarchive(t.Context(), "fork") // as the error advises
		p := launch(t, db, project.Options{}, nil)
		reach(t, db, "p", last)
		if db.Stats().Feeds["p"].Losses == 0 {
			assert.ElementsMatch(t, upTo(5), scored(stopped, p), "no loss is reported")
		}
	})
}

// A tappedArchive calls before ahead of each Get.
type tappedArchive struct {
	archive.Archive
	before func()
}

func (a tappedArchive) Get(ctx context.Context, kind, id string, to uint64, digest string) (*archive.Segment, error) {
	a.before()
	return a.Archive.Get(ctx, kind, id, to, digest)
}

// A projection may pass all of a machine's records while Unarchive is fetching an older segment.
func TestRun_PassesWhileUnarchiveFetchesASegment(t *testing.T) {
	sweptOrNot(t, func(t *testing.T, sweep func(*savepoint.DB)) {
		var between func()
		db, s, last := threeSegments(t, sweep, &between)
		var p *probe
		between = func() {
			p = launch(t, db, accepting, nil)
			reach(t, db, "p", last)
		}
		must(s.Unarchive(t.Context(), "fork"))
		if db.Stats().Feeds["p"].Losses == 0 {
			assert.ElementsMatch(t, upTo(5), scored(p), "no loss is reported")
		}
	})
}

// threeSegments archives the start of a fork and its events 2 and 4 in a segment each. Unarchive
// fetches one segment ahead, so it calls between when it has restored only the latest.
func threeSegments(t *testing.T, sweep func(*savepoint.DB), between *func()) (db *savepoint.DB, s *savepoint.Store[Score], last uint64) {
	gets, armed := 0, false
	tapped := tappedArchive{archive.Dir(t.TempDir()), func() {
		if armed {
			if gets++; gets == 3 {
				(*between)()
			}
		}
	}}
	db = openWith(t, filepath.Join(t.TempDir(), "scores.db"), savepoint.Options{Archive: tapped})
	s = must(savepoint.Register(db, scoreKind()))
	add(t, s, "a", 0, 1)
	must(s.Fork(t.Context(), "a", savepoint.Latest(), "fork"))
	must(s.Compact(t.Context(), "fork", savepoint.Latest()))
	add(t, s, "fork", 2)
	must(s.Compact(t.Context(), "fork", savepoint.Latest()))
	add(t, s, "a", 3)
	last = add(t, s, "fork", 4)
	must(s.Compact(t.Context(), "fork", savepoint.Latest()))
	sweep(db)
	armed = true
	return db, s, last
}

// A projection that was up to date may start again from 0 while Unarchive fetches an older segment.
func TestRun_RewoundWhileUnarchiveFetchesASegment(t *testing.T) {
	sweptOrNot(t, func(t *testing.T, sweep func(*savepoint.DB)) {
		var between func()
		db, s, last := threeSegments(t, sweep, &between)
		old := launch(t, db, accepting, nil)
		reach(t, db, "p", last)
		old.stop()
		before := db.Stats().Feeds["p"].Losses

		var p *probe
		waiting, restored := make(chan struct{}), make(chan struct{})
		between = func() {
			require.NoError(t, db.SaveFeedPos(t.Context(), "p", 0))
			o := accepting
			o.Batch = 1
			pause := sync.OnceFunc(func() { close(waiting); <-restored })
			o.Aside = func(savepoint.AnyRecord, error) error {
				pause()
				return nil
			}
			p = launch(t, db, o, nil)
			<-waiting
		}
		must(s.Unarchive(t.Context(), "fork"))
		close(restored)
		reach(t, db, "p", last)
		if db.Stats().Feeds["p"].Losses == before {
			assert.ElementsMatch(t, upTo(5), scored(p), "no loss is reported")
		}
	})
}
