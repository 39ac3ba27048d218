package operations_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// diary records the calls of hooks.
type diary struct {
	mu    sync.Mutex
	lines []string
}

func (d *diary) add(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lines = append(d.lines, fmt.Sprintf(format, args...))
}

// take returns the lines recorded since its previous call.
func (d *diary) take() []string {
	synctest.Wait()
	d.mu.Lock()
	defer d.mu.Unlock()
	lines := d.lines
	d.lines = nil
	return lines
}

func (d *diary) hooks() savepoint.Hooks {
	return savepoint.Hooks{
		Committed: func(w report.Write) {
			text := ""
			for _, ev := range w.Events {
				text += fmt.Sprintf(" %s %s>%s", ev.Name, ev.From, ev.To)
			}
			d.add("committed %s %s %s %d%s", w.Op, w.Kind, w.ID, w.Seq, text)
		},
		Refused: func(w report.Write) {
			d.add("refused %s %s %d %v", w.Op, w.ID, w.Seq, errors.Is(w.Err, savepoint.ErrIllegal))
		},
		Snapshot:  func(s report.Snapshot) { d.add("snapshot %s %s %d %v", s.Kind, s.ID, s.Seq, s.Bytes > 0) },
		Recovered: func(r report.Recover) { d.add("recovered %s to %s: %s", r.ID, r.To, r.Status) },
		Quarantined: func(kind, id string, why error) {
			d.add("quarantined %s %s %v", kind, id, errors.Is(why, savepoint.ErrCorrupt))
		},
		Stopped: func(why error) { d.add("stopped %v", why) },
	}
}

// TestHooks_TellWhatHappens triggers every hook, with each way of writing.
func TestHooks_TellWhatHappens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d diary
		ctx := t.Context()
		db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{{}, d.hooks()}, Snapshot: savepoint.SnapshotPolicy{OnClose: savepoint.Off}})
		require.NoError(t, err)
		s, err := savepoint.Register(db, table.Kind())
		require.NoError(t, err)

		_, err = s.Append(ctx, "g", table.Moved{To: "turn"})
		require.NoError(t, err)
		assert.Equal(t, []string{"snapshot table g 0 true", "committed append table g 1 moved waiting>turn"}, d.take())
		_, err = s.Append(ctx, "g", table.Moved{To: "nowhere"})
		require.ErrorIs(t, err, savepoint.ErrIllegal)
		assert.Equal(t, []string{"refused append g 1 true"}, d.take())
		_, err = s.Append(ctx, "g", table.Moved{To: "turn"}, savepoint.IfSeq(7))
		require.ErrorIs(t, err, savepoint.ErrConflict)
		assert.Equal(t, []string{"refused append g 1 false"}, d.take())
		require.NoError(t, db.Update(ctx, func(tx *savepoint.Tx) error {
			for _, id := range []string{"g", "g"} {
				m, err := s.In(tx, id)
				require.NoError(t, err)
				require.NoError(t, m.Append(table.Moved{To: "turn"}))
			}
			return nil
		}))
		assert.Equal(t, []string{"committed update table g 3 moved turn>turn moved turn>turn"}, d.take())
		require.NoError(t, s.Go(ctx, "g", table.Moved{To: "scoring"}).Err())
		_, err = s.Snapshot(ctx, "g")
		require.NoError(t, err)
		assert.Equal(t, []string{"committed append table g 4 moved turn>scoring", "snapshot table g 4 true", "committed snapshot table g 4"}, d.take())

		_, err = s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(1), DryRun: true})
		require.NoError(t, err)
		assert.Empty(t, d.take(), "a dry run")
		_, err = s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
		require.NoError(t, err)
		lines := d.take()
		assert.Contains(t, lines, "recovered g to seq 1: recovered")
		_, err = s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(99)})
		require.ErrorIs(t, err, savepoint.ErrNoPoint)
		assert.Equal(t, []string{"recovered g to seq 99: failed"}, d.take())
		require.NoError(t, db.Close())
	})
}

// TestHooks_SnapshotOnly checks that a write that Go buffers in memory is reported once it is
// durable.
func TestHooks_SnapshotOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d diary
		db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{d.hooks()}, Strategy: savepoint.SnapshotOnly})
		require.NoError(t, err)
		s, err := savepoint.Register(db, table.Kind())
		require.NoError(t, err)
		_, err = s.Append(t.Context(), "g", table.Moved{To: "turn"})
		require.NoError(t, err)
		d.take()
		s.Go(t.Context(), "g", table.Moved{To: "scoring"})
		assert.Empty(t, d.take())
		require.NoError(t, db.Flush(t.Context()))
		assert.Contains(t, d.take(), "committed append table g 2 moved turn>scoring")
		require.NoError(t, db.Close())
	})
}

// TestHooks_Stopped checks that hooks are told that writing has stopped, and about the write that
// stopped it.
func TestHooks_Stopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d diary
		db, err := savepoint.Open("x", &savepoint.Options{Hooks: []savepoint.Hooks{d.hooks()}, Engine: faulty.NewMemory(faulty.FailCommits(faulty.ErrDisk))})
		require.NoError(t, err)
		s, err := savepoint.Register(db, table.Kind())
		require.NoError(t, err)
		_, err = s.Append(t.Context(), "g", table.Moved{To: "turn"})
		require.ErrorIs(t, err, savepoint.ErrInDoubt)
		assert.Equal(t, []string{"stopped " + faulty.ErrDisk.Error(), "refused append g 1 false"}, d.take())
		require.NoError(t, db.Close())
	})
}

// TestHooks_BadHooks checks that hooks that panic, exit their goroutine or use the database do no
// harm. They are logged and counted, and the other hooks are still called.
func TestHooks_BadHooks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d diary
		var log bytes.Buffer
		var s *savepoint.Store[table.State]
		uses := savepoint.Hooks{Committed: func(w report.Write) {
			if w.ID == "g" && w.Op == "append" {
				_, err := s.Append(context.Background(), "other", table.Moved{To: "turn"})
				assert.NoError(t, err)
			}
		}}
		bad := savepoint.Hooks{Committed: func(report.Write) { panic("in the hook") }, Snapshot: func(report.Snapshot) { runtime.Goexit() }}
		db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{bad, uses, d.hooks()}, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		require.NoError(t, err)
		s, err = savepoint.Register(db, table.Kind())
		require.NoError(t, err)
		_, err = s.Append(t.Context(), "g", table.Moved{To: "turn"})
		require.NoError(t, err)
		lines := d.take()
		assert.Contains(t, lines, "committed append table g 1 moved waiting>turn")
		assert.Contains(t, lines, "committed append table other 1 moved waiting>turn")
		assert.EqualValues(t, 4, db.Stats().Hooks.Failed)
		require.NoError(t, db.Close())
		assert.Contains(t, log.String(), "hook=Committed panic=\"in the hook\"")
		assert.Contains(t, log.String(), "hook=Snapshot")
	})
}

// TestHooks_Refused checks that a rejected Update of several machines is reported for each of them.
// Neither a retried write with a known Key nor a machine that was only read is reported.
func TestHooks_Refused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d diary
		ctx := t.Context()
		db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{d.hooks()}, Snapshot: savepoint.SnapshotPolicy{OnClose: savepoint.Off}})
		require.NoError(t, err)
		s, err := savepoint.Register(db, table.Kind())
		require.NoError(t, err)
		for range 2 {
			_, err = s.Append(ctx, "a", table.Moved{To: "turn"}, savepoint.Key("k"))
			require.NoError(t, err)
		}
		assert.Equal(t, []string{"snapshot table a 0 true", "committed append table a 1 moved waiting>turn"}, d.take())
		both := func(to string) error {
			return db.Update(ctx, func(tx *savepoint.Tx) error {
				a, err := s.In(tx, "a")
				require.NoError(t, err)
				b, err := s.In(tx, "b")
				require.NoError(t, err)
				assert.Equal(t, "turn", a.State().Phase)
				return b.Append(table.Moved{To: to})
			})
		}
		require.ErrorIs(t, both("nowhere"), savepoint.ErrIllegal)
		assert.Equal(t, []string{"refused update a 1 true", "refused update b 0 true"}, d.take())
		require.NoError(t, both("turn"))
		assert.Equal(t, []string{"snapshot table b 0 true", "committed update table b 1 moved waiting>turn"}, d.take())
		require.NoError(t, s.Purge(ctx, "a"))
		assert.Equal(t, []string{"committed delete table a 0"}, d.take())
		require.NoError(t, db.Close())
	})
}

// TestHooks_Close checks that a hook may close the database, and that Close does not wait for that
// hook.
func TestHooks_Close(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var db *savepoint.DB
		var took time.Duration
		db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{{Committed: func(report.Write) {
			start := time.Now()
			assert.NoError(t, db.Close())
			took = time.Since(start)
		}}}, Snapshot: savepoint.SnapshotPolicy{OnClose: savepoint.Off}})
		require.NoError(t, err)
		s, err := savepoint.Register(db, table.Kind())
		require.NoError(t, err)
		_, err = s.Append(t.Context(), "g", table.Moved{To: "turn"})
		require.NoError(t, err)
		synctest.Wait()
		assert.Zero(t, took)
		_, err = s.Load(t.Context(), "g")
		require.ErrorIs(t, err, savepoint.ErrClosed)
	})
}

// TestHooks_Unusable checks that a machine that the application cannot rebuild is reported once,
// and appears in Health.
func TestHooks_Unusable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := memory.New()
		before, good := tally.OpenOn(t, e.Share(), savepoint.Options{})
		tally.Add(t, good, "g", 1)
		require.NoError(t, before.Close())
		var d diary
		db, err := savepoint.Open("x", &savepoint.Options{Engine: e, Hooks: []savepoint.Hooks{d.hooks()}})
		require.NoError(t, err)
		k := tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy)
		k.Validate = func(*tally.State) error { return faulty.ErrDisk }
		s, err := savepoint.Register(db, k)
		require.NoError(t, err)
		for range 3 {
			_, err = s.Load(t.Context(), "g")
			require.ErrorIs(t, err, savepoint.ErrProgram)
			time.Sleep(time.Minute)
		}
		assert.Equal(t, []string{"quarantined tally g false"}, d.take())
		assert.Equal(t, 1, db.Stats().Unusable)
		assert.Equal(t, "program", db.Health().Reasons[0].What)
		require.NoError(t, db.Close())
	})
}
