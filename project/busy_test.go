//go:build slow

package project_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/project"
)

// A busyServer makes 200 moves a second on a store where a write of a note takes a millisecond.
type busyServer struct {
	store  *memory.Engine
	db     *savepoint.DB
	scores *savepoint.Store[Score]
	sent   []int
	saves  atomic.Int64
}

func openBusy(t *testing.T, o savepoint.Options, k savepoint.Kind[Score]) *busyServer {
	s := &busyServer{store: memory.New()}
	o.Engine = faulty.WrapMemory(s.store.Share(), faulty.Fault{Before: func(c faulty.Call) error {
		writesNote := c.Method == "SetNote" || c.Method == "SwapNote"
		if writesNote && c.Note == "feed/p" {
			s.saves.Add(1)
			time.Sleep(time.Millisecond)
		}
		return nil
	}})
	s.db = openWith(t, "scores", o)
	s.scores = must(savepoint.Register(s.db, k))
	return s
}

func (s *busyServer) move(t *testing.T, id string, gap time.Duration) {
	s.sent = append(s.sent, len(s.sent)+1)
	add(t, s.scores, id, len(s.sent))
	pass(gap)
}

// endGame plays another game, makes the only move of the game "m", and then waits for 15 ms.
func (s *busyServer) endGame(t *testing.T, before int) {
	for range before {
		s.move(t, "other", 5*time.Millisecond)
	}
	s.move(t, "m", 15*time.Millisecond)
}

// atEachPhase runs a test with streams of several lengths, so that they end at any time between saves.
func atEachPhase(t *testing.T, test func(t *testing.T, before int)) {
	for before := 100; before < 120; before += 2 {
		bubble(t, "", func(t *testing.T) { test(t, before) })
	}
}

func (s *busyServer) assertComplete(t *testing.T, p *probe) {
	t.Helper()
	pass(time.Minute)
	assert.NoError(t, p.ended(), "Run has stopped")
	assert.Equal(t, len(s.sent), len(p.points()), "records delivered")
}

func (s *busyServer) removals() map[string]func(context.Context) error {
	return map[string]func(context.Context) error{
		"purge": func(ctx context.Context) error { return s.scores.Purge(ctx, "m") },
		"compact": func(ctx context.Context) error {
			_, err := s.scores.Compact(ctx, "m", savepoint.AtSeq(1))
			return err
		},
	}
}

// The handler reads each record's state with At, like the recipe of the manual and the leaderboard.
func TestRemoval_HandlerReadsState(t *testing.T) {
	atEachPhase(t, func(t *testing.T, before int) {
		s := openBusy(t, savepoint.Options{}, scoreKind())
		p := launch(t, s.db, project.Options{}, func(ctx context.Context, records []savepoint.AnyRecord) error {
			for _, r := range records {
				if _, err := s.scores.At(ctx, r.ID, savepoint.AtSeq(r.Seq)); err != nil {
					return err
				}
				time.Sleep(100 * time.Microsecond) // stores a result
			}
			return nil
		})
		s.endGame(t, before)
		require.NoError(t, s.scores.Purge(t.Context(), "m"))
		s.assertComplete(t, p)
	})
}

func TestRemoval_SmallBatches(t *testing.T) {
	for _, name := range []string{"purge", "compact"} {
		t.Run(name, func(t *testing.T) {
			atEachPhase(t, func(t *testing.T, before int) {
				s := openBusy(t, savepoint.Options{}, scoreKind())
				p := launch(t, s.db, project.Options{Batch: 3}, nil)
				s.endGame(t, before)
				require.NoError(t, s.removals()[name](t.Context()))
				s.assertComplete(t, p)
			})
		})
	}
}

func TestRemoval_ByAnotherProcess(t *testing.T) {
	atEachPhase(t, func(t *testing.T, before int) {
		s := openBusy(t, savepoint.Options{Shared: true}, scoreKind())
		other := must(savepoint.Register(openOn(t, s.store, savepoint.Options{Shared: true}), scoreKind()))
		p := launch(t, s.db, project.Options{}, nil)
		s.endGame(t, before)
		must(other.Compact(t.Context(), "m", savepoint.AtSeq(1)))
		s.assertComplete(t, p)
	})
}

func TestRemoval_RetentionThatNeverWaits(t *testing.T) {
	atEachPhase(t, func(t *testing.T, before int) {
		k := scoreKind()
		k.Retention.MaxRecords = 1
		s := openBusy(t, savepoint.Options{RetainUnread: -1}, k)
		p := launch(t, s.db, project.Options{}, nil)
		s.endGame(t, before)
		must(s.db.Retain(t.Context()))
		s.assertComplete(t, p)
	})
}

// A handler that loads the game still finds it if Delete comes well after the last move.
func TestRemoval_DeleteAndHandlerLoads(t *testing.T) {
	atEachPhase(t, func(t *testing.T, before int) {
		s := openBusy(t, savepoint.Options{}, scoreKind())
		p := launch(t, s.db, project.Options{}, func(ctx context.Context, records []savepoint.AnyRecord) error {
			for _, r := range records {
				if _, scored := r.Event.(Scored); !scored {
					continue
				}
				if _, err := s.scores.Load(ctx, r.ID); err != nil {
					return err
				}
			}
			return nil
		})
		s.endGame(t, before)
		must(s.scores.Delete(t.Context(), "m"))
		pass(time.Hour)
		assert.NoError(t, p.ended(), "Run has stopped")
	})
}

// storedPos returns the position that a crash would leave.
func (s *busyServer) storedPos(t *testing.T) uint64 {
	db := openOn(t, s.store, savepoint.Options{ReadOnly: true})
	defer db.Close()
	return must(db.FeedPos(t.Context(), "p"))
}

// playUntilDeferred plays the game "m" until the projection has not saved its last few moves.
func (s *busyServer) playUntilDeferred(t *testing.T) {
	for uint64(len(s.sent)) < s.storedPos(t)+3 {
		require.Less(t, len(s.sent), 100, "the projection defers no save")
		s.move(t, "m", 5*time.Millisecond)
	}
}

func TestSave_OnABusyServer(t *testing.T) {
	for batch, saves := range long.Pick(map[int]int{256: 25}, map[int]int{256: 25, 5: 100, 1: 500}) {
		bubble(t, "", func(t *testing.T) {
			s := openBusy(t, savepoint.Options{}, scoreKind())
			p := launch(t, s.db, project.Options{Batch: batch}, nil)
			for range 500 {
				s.move(t, "m", 5*time.Millisecond)
				require.Len(t, p.points(), len(s.sent), "delivery does not wait")
				require.Less(t, uint64(len(s.sent))-s.storedPos(t), uint64(min(batch, 22)))
			}
			assert.InDelta(t, saves, s.saves.Load(), 3)
			assert.Empty(t, reasons(s.db))
			pass(101 * time.Millisecond)
			assert.EqualValues(t, len(s.sent), s.storedPos(t))
		})
	}
}

// The records that a crash would repeat include the batch that is being handled.
func TestSave_RepeatsAtMostABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const batch = 8
		s := openBusy(t, savepoint.Options{}, scoreKind())
		launch(t, s.db, project.Options{Batch: batch}, func(_ context.Context, records []savepoint.AnyRecord) error {
			assert.LessOrEqual(t, records[len(records)-1].Pos-s.storedPos(t), uint64(batch))
			time.Sleep(5 * time.Millisecond)
			return nil
		})
		for range 100 {
			s.move(t, "m", time.Millisecond)
		}
		pass(time.Second)
	})
}

func TestSave_OnAQuietServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openBusy(t, savepoint.Options{}, scoreKind())
		launch(t, s.db, project.Options{}, nil)
		for range 5 {
			pass(150 * time.Millisecond)
			s.move(t, "m", 2*time.Millisecond)
			assert.EqualValues(t, len(s.sent), s.storedPos(t))
		}
	})
}

// After a clean stop no record comes again. After a removal, a crash must not make the projection
// miss records that it has processed.
func TestSave_IsNotDeferredBeyond(t *testing.T) {
	calls := map[string]func(context.Context, *busyServer, *probe){
		"cancel":  func(_ context.Context, _ *busyServer, p *probe) { p.stop() },
		"Close":   func(_ context.Context, s *busyServer, _ *probe) { s.db.Close() },
		"Retain":  func(ctx context.Context, s *busyServer, _ *probe) { must(s.db.Retain(ctx)) },
		"Purge":   func(ctx context.Context, s *busyServer, _ *probe) { must(0, s.removals()["purge"](ctx)) },
		"Compact": func(ctx context.Context, s *busyServer, _ *probe) { must(0, s.removals()["compact"](ctx)) },
	}
	for name, call := range calls {
		for mode, o := range map[string]savepoint.Options{"default": {}, "shared": {Shared: true}, "impatient": {RetainUnread: -1}} {
			bubble(t, name+"/"+mode, func(t *testing.T) {
				k := scoreKind()
				k.Retention.MaxRecords = 1
				s := openBusy(t, o, k)
				p := launch(t, s.db, project.Options{}, nil)
				s.playUntilDeferred(t)
				began := time.Now()
				call(t.Context(), s, p)
				if name == "cancel" {
					assert.Error(t, p.wait())
				}
				assert.Less(t, time.Since(began), 10*time.Millisecond)
				assert.EqualValues(t, len(s.sent), s.storedPos(t))
			})
		}
	}
}
