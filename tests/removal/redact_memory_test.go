package removal_test

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/tests/internal/counter"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A watchedEngine calls its hooks, if they are set, before the engine's methods.
type watchedEngine struct {
	engine.Engine
	commit func([]engine.Step)
	load   func(engine.LoadRange) error
}

func (e *watchedEngine) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	if e.commit != nil {
		e.commit(steps)
	}
	return e.Engine.Commit(ctx, steps, out)
}

func (e *watchedEngine) Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error) {
	if e.load != nil {
		if err := e.load(want); err != nil {
			return engine.Head{}, err
		}
	}
	return e.Engine.Load(ctx, machine, want, fn)
}

// longGame is a file with the game "g", in which each move has a note and a key of its own.
type longGame struct {
	path string
	kind savepoint.Kind[counter.State]
}

func newLongGame(t *testing.T, moves int, unrecorded bool) longGame {
	g := longGame{dbtest.NewPath(t), savepoint.Kind[counter.State]{
		Name:       "counter",
		Events:     savepoint.Events[counter.State]{"counted": counter.Counted{}},
		Unrecorded: unrecorded,
	}}
	dbtest.WithKind(t, g.path, savepoint.Options{NoVerify: true}, g.kind, func(s *savepoint.Store[counter.State]) {
		for i := 1; i <= moves; i++ {
			s.Go(t.Context(), "g", counter.Counted{By: 1, Note: noteAt(uint64(i))}, savepoint.By("ann"), savepoint.Key(fmt.Sprint(i)))
		}
	})
	return g
}

func noteAt(seq uint64) string { return fmt.Sprintf("note-%d-", seq) }

func (g longGame) open(t *testing.T, fn func(*watchedEngine, *savepoint.Store[counter.State])) {
	file, err := bolt.Open(g.path, nil)
	require.NoError(t, err)
	e := &watchedEngine{Engine: file}
	db, err := savepoint.Open(g.path, &savepoint.Options{Engine: e, NoVerify: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	s, err := savepoint.Register(db, g.kind)
	require.NoError(t, err)
	fn(e, s)
}

func clearNote(r *savepoint.Record[counter.State]) error {
	r.Event = counter.Counted{By: 1}
	return nil
}

// TestRedact_Memory checks that a redaction neither holds nor writes the records that it does not
// change. It must not run in parallel with other tests.
func TestRedact_Memory(t *testing.T) {
	const moves = 30_000
	reachable := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // The second one empties the pools.
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	for _, unrecorded := range []bool{false, true} {
		g := newLongGame(t, moves, unrecorded)
		var atEnd func()
		g.kind.Labels = func(s *counter.State) []string { // Redact calls it after its replay.
			if atEnd != nil && s.N == moves {
				atEnd()
			}
			return nil
		}
		for _, seqs := range [][]uint64{{moves}, {2, moves - 1}} {
			g.open(t, func(e *watchedEngine, s *savepoint.Store[counter.State]) {
				var held, snapshots int64
				var written []uint64
				e.commit = func(steps []engine.Step) {
					for _, w := range steps[0].Writes {
						for _, ev := range w.Restore {
							written = append(written, ev.Seq)
						}
						snapshots += int64(len(w.Snapshots) + len(w.Drop))
					}
				}
				before := reachable()
				measured := false // The heap may even shrink, when memory of earlier tests is freed.
				atEnd = func() { held, measured = max(held, reachable()-before), true }
				require.NoError(t, s.Redact(t.Context(), "g", seqs, clearNote))
				atEnd = nil
				require.Len(t, written, len(seqs))
				assert.Equal(t, seqs, written)
				assert.True(t, measured)
				assert.Less(t, held, 1<<20+snapshots<<15, "records %v; unrecorded: %v", seqs, unrecorded)
			})
		}
	}
}

// TestRedact_FailedRead checks that a redaction of a long log changes nothing and reports the
// error, whichever of its reads fails, and that it otherwise changes only the named records.
func TestRedact_FailedRead(t *testing.T) {
	const moves = 5000
	seqs := []uint64{700, 4500}
	newLongGame(t, moves, false).open(t, func(e *watchedEngine, s *savepoint.Store[counter.State]) {
		cleared := func() (seqs []uint64) {
			n := 0
			for r, err := range s.Events(t.Context(), "g", savepoint.EventRange{}) {
				require.NoError(t, err)
				if n++; r.Event.(counter.Counted).Note != noteAt(r.Seq) {
					seqs = append(seqs, r.Seq)
				}
			}
			assert.Equal(t, moves, n)
			return seqs
		}
		for failing := 1; ; failing++ {
			reads := 0
			e.load = func(want engine.LoadRange) error {
				if want.Events || want.Snapshot != engine.NoSnapshot {
					if reads++; reads == failing {
						return os.ErrInvalid
					}
				}
				return nil
			}
			e.commit = func([]engine.Step) { assert.Less(t, reads, failing, "a write after a failed read") }
			err := s.Redact(t.Context(), "g", seqs, clearNote)
			e.load, e.commit = nil, nil
			if reads < failing {
				require.NoError(t, err)
				break
			}
			require.ErrorIs(t, err, os.ErrInvalid, "read %d", failing)
		}
		assert.Equal(t, seqs, cleared())
	})
}
