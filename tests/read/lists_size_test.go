//go:build slow

package read_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// eachSize runs a test in a synctest bubble, as a small kind and as a large one. large is the number
// of machines at which a kind is large.
func eachSize(t *testing.T, name string, test func(t *testing.T, large int64)) {
	for size, large := range map[string]int64{"small": 1 << 40, "large": largeBouts} {
		t.Run(name+"/"+size, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, large) }) })
	}
}

// manyBouts is enough machines for several pages of heads.
const manyBouts = 700

// A migration reopens only the machine that sorts last.
func TestSize_AMigrationReopensTheLastMachine(t *testing.T) {
	long.Sweep(t)
	last := finishedBout(manyBouts - 1)
	aged := func(t *testing.T, large int64) *boutStore {
		b := newBoutStore()
		s := b.startAs(t, large, noPasses, boutKind())
		due := time.Now().Add(time.Hour)
		dbtest.AppendAll(t, s, "abandoned", boutBegun{"ann", due})
		for i := range manyBouts {
			s.Go(t.Context(), finishedBout(i), boutBegun{finishedBout(i), due})
			s.Go(t.Context(), finishedBout(i), boutStaged{"over"})
		}
		require.NoError(t, s.DB().Close())
		return b
	}
	next := boutKind2(func(b *bout) {
		if b.Player == last {
			b.Stage = "open"
		}
	}, nil)
	want := []string{"abandoned", last}

	eachSize(t, "lobby", func(t *testing.T, large int64) {
		s := aged(t, large).startAs(t, large, noPasses, next)
		assert.Equal(t, want, lobbyAfterTheCheck(t, s))
		dbtest.RunTimersFor(t, s, 2*time.Hour)
		assert.Equal(t, want, listBouts(t, s, savepoint.ListOptions{Phase: "late"}))
	})
	eachSize(t, "rehearsal", func(t *testing.T, large int64) {
		var log strings.Builder
		next := next
		next.ReplaysFrom = next.Version // Its migration leaves the events as they are.
		s := aged(t, large).startAs(t, large, savepoint.Options{ReadOnly: true, Logger: slog.New(slog.NewTextHandler(&log, nil))}, asStored(next))
		require.NoError(t, s.DB().Rehearse(t.Context()))
		require.NoError(t, s.DB().Close())
		assert.Regexp(t, last+".*call Migrate once this release runs", log.String())
	})
}

func TestSize_ActiveReturnsAReopenedGame(t *testing.T) {
	type room struct {
		Phase  string
		Number int
	}
	eachSize(t, "keep", func(t *testing.T, large int64) {
		b := newBoutStore()
		k := keep.Kind[room]{Name: "room", Phase: func(r *room) string { return r.Phase }, Final: []string{"finished"}}
		open := func() *keep.Store[room] {
			db := dbtest.Open(t, "", &savepoint.Options{Engine: b.Share(), NoVerify: true})
			bridge.Of(db).SetLargeKind(large)
			return dbtest.Succeeds[*keep.Store[room]](t)(keep.Register(db, k))
		}
		rooms := open()
		for i := range manyBouts {
			rooms.Go(t.Context(), fmt.Sprintf("%04d", i), &room{"finished", i})
		}
		require.NoError(t, rooms.Machines().DB().Close())

		k.Version = savepoint.V(2, 0, 0)
		k.Migrations = []keep.Migration{{From: savepoint.V(1, 0, 0), To: k.Version, Up: func(r *room) (*room, error) {
			if r.Number == manyBouts-1 {
				r.Phase = "playoff"
			}
			return r, nil
		}}}
		rooms = open()
		assert.False(t, asksForMigrate(rooms.Machines().DB()))
		var active []room
		for st, err := range rooms.Active(t.Context()) {
			require.NoError(t, err)
			active = append(active, *st.Value)
		}
		assert.Equal(t, []room{{"playoff", manyBouts - 1}}, active)
	})
}

// unreadableHeads makes the lists of an engine find the heads of some bouts corrupt.
func unreadableHeads(ids ...string) faulty.Fault {
	type yield = func(string, engine.Head) error
	corrupt := func(next yield) yield {
		return func(key string, h engine.Head) error {
			if slices.ContainsFunc(ids, func(id string) bool { return strings.HasSuffix(key, id) }) {
				h = engine.Head{Err: &engine.Damage{Machine: key, Part: "head", Why: errors.New("a bit has changed")}}
			}
			return next(key, h)
		}
	}
	return faulty.Fault{
		Scan:  func(c faulty.Scan) error { c.Yield = corrupt(c.Yield); return c.Run() },
		Heads: func(c faulty.Heads) error { c.Yield = corrupt(c.Yield); return c.Run() },
	}
}

// A lobby reports an unreadable head if its machine may be in play, whichever index it uses.
func TestSize_UnreadableHeadsInALobby(t *testing.T) {
	done := finishedBout(70)
	for name, test := range map[string]struct {
		kind              savepoint.Kind[bout]
		corrupt, reported []string
	}{
		"finished": {boutKind(), []string{done}, nil},
		"in play":  {boutKind(), []string{"open-1"}, []string{"open-1"}},
		"both":     {boutKind(), []string{done, "open-1"}, []string{done, "open-1"}},
		"migrated": {boutKind2(func(*bout) {}, nil), []string{done}, nil},
	} {
		eachSize(t, name, func(t *testing.T, large int64) {
			b := newBoutStore()
			s := b.startAs(t, large, noPasses, boutKind())
			playBouts(t, s, "over")
			require.NoError(t, s.DB().Close())

			o := noPasses
			o.Engine = faulty.WrapMemory(b.Share(), unreadableHeads(test.corrupt...))
			s = openBouts(t, "", large, o, test.kind)
			reported := func(o savepoint.ListOptions) (ids []string) {
				for h, err := range s.List(t.Context(), o) {
					if err != nil {
						require.ErrorIs(t, err, savepoint.ErrCorrupt)
						ids = append(ids, h.ID)
					}
				}
				return ids
			}
			for range 2 { // The list of a final phase builds the index of all heads.
				assert.Equal(t, test.reported, reported(savepoint.ListOptions{Phase: "open"}))
				assert.Equal(t, test.corrupt, reported(savepoint.ListOptions{Phase: "over"}))
				assert.Equal(t, test.corrupt, reported(savepoint.ListOptions{}))
			}
		})
	}
}

// recounted is an engine that has counted its machines again, and could not tell the kind of an open
// bout because its head is corrupt.
type recounted struct{ *faulty.Memory }

func (e recounted) Counts(ctx context.Context) ([]engine.Count, error) {
	counts, err := e.Memory.Counts(ctx)
	for i := range counts {
		if counts[i].Phase == "open" {
			counts[i].Machines--
		}
	}
	return append(counts, engine.Count{Machines: 1}), err
}

// Counts that include a machine of an unknown kind do not prove that it is finished.
func TestSize_AnUnreadableHeadOfAnUnknownKind(t *testing.T) {
	eachSize(t, "in play", func(t *testing.T, large int64) {
		o := noPasses
		o.Engine = recounted{faulty.WrapMemory(agedBouts(t, boutKind()).Share(), unreadableHeads("open-1"))}
		var reported []string
		for h, err := range openBouts(t, "", large, o, boutKind()).List(t.Context(), savepoint.ListOptions{Phase: "open"}) {
			if err != nil {
				reported = append(reported, h.ID)
			}
		}
		assert.Equal(t, []string{"open-1"}, reported)
	})
}

// A machine in play whose head becomes unreadable while the server runs stays in the lobby.
func TestSize_AHeadInALobbyBecomesUnreadable(t *testing.T) {
	eachSize(t, "in play", func(t *testing.T, large int64) {
		e, o := faulty.NewMemory(), noPasses
		o.Engine = e
		s := openBouts(t, "", large, o, boutKind())
		playBouts(t, s, "over")
		require.Equal(t, openBoutIDs, lobbyOf(t, s))
		e.Inject(unreadableHeads("open-1"))
		var reported []string
		for h, err := range s.List(t.Context(), savepoint.ListOptions{Phase: "open"}) {
			if err != nil {
				reported = append(reported, h.ID)
			}
		}
		assert.Equal(t, []string{"open-1"}, reported)
	})
}

// The first list of a process, as after a handover, builds an index from the stored heads.
func TestSize_MovesDoNotWaitForTheFirstList(t *testing.T) {
	for _, o := range []savepoint.ListOptions{{Label: "ann"}, {Phase: "open", Label: "ann"}} {
		eachSize(t, "phase="+o.Phase, func(t *testing.T, large int64) {
			b := newBoutStore()
			b.runUnaware(t, boutKind(), func(s *savepoint.Store[bout]) { playBouts(t, s, "over") })
			e, options := faulty.WrapMemory(b.Share()), noPasses
			options.Engine = e
			s := openBouts(t, "", large, options, boutKind())
			resume := make(chan struct{})
			e.Inject(faulty.Fault{Scan: func(c faulty.Scan) error {
				<-resume
				return c.Run()
			}})
			listed := make(chan []string, 1)
			go func() { listed <- listBouts(t, s, o) }()
			synctest.Wait()

			dbtest.AppendAll(t, s, "open-1", boutMoved{})
			dbtest.AppendAll(t, s, "new", boutBegun{Player: "ann"})
			assert.Empty(t, listed, "the list is still waiting")
			close(resume)
			assert.Equal(t, []string{"abandoned", "new", "open-1"}, <-listed)
		})
	}
}
