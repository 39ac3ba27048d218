package project_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/project"
)

const (
	saveTime = time.Millisecond
	maxDelay = 100*time.Millisecond + saveTime
)

// A stream is a database on which saving a projection's position takes saveTime.
type stream struct {
	store  *memory.Engine
	db     *savepoint.DB
	scores *savepoint.Store[Score]
	saves  atomic.Int64
	sent   []int // the points of all moves
}

func openStream(t *testing.T, o savepoint.Options) *stream {
	s := &stream{store: memory.New()}
	o.Engine = faulty.WrapMemory(s.store.Share(), onCalls(func(_ context.Context, call string) error {
		if strings.HasPrefix(call, "write ") && strings.HasSuffix(call, "feed/p") {
			s.saves.Add(1)
			time.Sleep(saveTime)
		}
		return nil
	}))
	s.db = openWith(t, "scores", o)
	s.scores = must(savepoint.Register(s.db, scoreKind()))
	return s
}

// play makes n moves, and lets the time gap pass after each.
func (s *stream) play(t *testing.T, n int, gap time.Duration) {
	for range n {
		s.sent = append(s.sent, len(s.sent)+1)
		add(t, s.scores, "m", len(s.sent))
		pass(gap)
	}
}

// playIntoPause makes moves until p is letting several of them gather.
func (s *stream) playIntoPause(t *testing.T, p *probe) {
	for len(p.points()) > len(s.sent)-3 {
		require.Less(t, len(s.sent), 100, "the projection does not pause")
		s.play(t, 1, 5*time.Millisecond)
	}
}

func TestGather_Stream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStream(t, savepoint.Options{})
		p := launch(t, s.db, project.Options{}, func(_ context.Context, records []savepoint.AnyRecord) error {
			assert.LessOrEqual(t, time.Since(records[0].Time), maxDelay)
			return nil
		})
		s.play(t, 1000, 5*time.Millisecond)
		pass(maxDelay)
		assert.Equal(t, s.sent, p.points())
		assert.InDelta(t, 60, s.saves.Load(), 5, "ten a second, and ten at the start")
		assert.Empty(t, reasons(s.db))
	})
}

func TestGather_NoDelay(t *testing.T) {
	for name, c := range map[string]struct {
		batch, moves int
		gap          time.Duration
	}{
		"a quiet server": {moves: 100, gap: 150 * time.Millisecond},
		"a short burst":  {moves: 8, gap: 5 * time.Millisecond},
		"full batches":   {batch: 1, moves: 100, gap: 5 * time.Millisecond},
	} {
		bubble(t, name, func(t *testing.T) {
			s := openStream(t, savepoint.Options{})
			p := launch(t, s.db, project.Options{Batch: c.batch}, nil)
			pass(time.Second)
			for range c.moves {
				s.play(t, 1, 0)
				require.Equal(t, s.sent, p.points())
				pass(c.gap)
			}
		})
	}
}

func TestGather_QuietAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStream(t, savepoint.Options{})
		p := launch(t, s.db, project.Options{}, nil)
		s.play(t, 1000, 5*time.Millisecond)
		pass(2 * maxDelay)
		s.play(t, 1, 0)
		assert.Equal(t, s.sent, p.points())
	})
}

// A writer that waits for the projection after each move seldom meets a pause.
func TestGather_WriterWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStream(t, savepoint.Options{})
		p := launch(t, s.db, project.Options{}, nil)
		began := time.Now()
		for range 100 {
			s.play(t, 1, 0)
			for len(p.points()) < len(s.sent) {
				pass(saveTime)
			}
		}
		assert.Less(t, time.Since(began), 15*maxDelay)
	})
}

// Stopping does not wait for a pause, and the next Run delivers exactly the remaining records.
func TestGather_Stop(t *testing.T) {
	stops := map[string]func(*stream, *probe){
		"cancel": func(_ *stream, p *probe) { p.stop() },
		"close":  func(s *stream, _ *probe) { s.db.Close() },
	}
	for name, stop := range stops {
		for mode, shared := range map[string]bool{"alone": false, "shared": true} {
			bubble(t, name+"/"+mode, func(t *testing.T) {
				s := openStream(t, savepoint.Options{Shared: shared})
				first := launch(t, s.db, project.Options{}, nil)
				s.playIntoPause(t, first)
				began := time.Now()
				stop(s, first)
				assert.Error(t, first.wait())
				assert.Zero(t, time.Since(began))

				s.db.Close()
				db := openOn(t, s.store, savepoint.Options{Shared: shared})
				must(savepoint.Register(db, scoreKind()))
				second := launch(t, db, project.Options{}, nil)
				pass(time.Second)
				assert.Equal(t, s.sent, append(first.points(), second.points()...))
			})
		}
	}
}

// A pause does not cost the projection the records of a game that is removed after its last move.
func TestGather_Removal(t *testing.T) {
	for name, remove := range map[string]func(context.Context, *stream) error{
		"purge": func(ctx context.Context, s *stream) error { return s.scores.Purge(ctx, "m") },
		"compact": func(ctx context.Context, s *stream) error {
			_, err := s.scores.Compact(ctx, "m", savepoint.AtSeq(uint64(len(s.sent))))
			return err
		},
	} {
		bubble(t, name, func(t *testing.T) {
			s := openStream(t, savepoint.Options{})
			p := launch(t, s.db, accepting, nil)
			s.playIntoPause(t, p)
			began := time.Now()
			require.NoError(t, remove(t.Context(), s))
			assert.LessOrEqual(t, time.Since(began), saveTime)
			pass(time.Second)
			assert.Equal(t, s.sent, p.points())
			assert.Empty(t, p.setAside())
		})
	}
}

// A handler that purges does not wait for its own projection.
func TestGather_HandlerPurges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStream(t, savepoint.Options{})
		p := launch(t, s.db, project.Options{}, func(_ context.Context, records []savepoint.AnyRecord) error {
			if len(records) == 1 {
				return nil
			}
			began := time.Now()
			assert.ErrorIs(t, s.scores.Purge(t.Context(), "missing"), savepoint.ErrNotFound)
			assert.Zero(t, time.Since(began))
			return nil
		})
		s.playIntoPause(t, p)
		pass(time.Second)
		assert.Equal(t, s.sent, p.points())
	})
}
