//go:build slow

package read_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// manyFinished is the number of finished bouts from which a kind should have FinalAsStored.
const manyFinished = 10 * largeBouts

// An adviceLog counts the lines of a log that advise FinalAsStored.
type adviceLog struct{ lines atomic.Int64 }

func (l *adviceLog) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "set Kind.FinalAsStored") {
		l.lines.Add(1)
	}
	return len(line), nil
}

func (l *adviceLog) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// count returns the number of lines once the background work of a start is done.
func (l *adviceLog) count() int {
	time.Sleep(time.Hour)
	return int(l.lines.Load())
}

// storeWithFinished returns a store with that many finished bouts, and one in play.
func storeWithFinished(t *testing.T, finished int) *boutStore {
	b := newBoutStore()
	b.run(t, savepoint.Options{}, boutKind(), func(s *savepoint.Store[bout]) {
		dbtest.AppendAll(t, s, "open", boutBegun{Player: "ann"})
		for i := range finished {
			dbtest.AppendAll(t, s, fmt.Sprint(i), boutBegun{Player: "bob"}, boutStaged{"over"})
		}
	})
	return b
}

func TestRegister_AdvisesFinalAsStored(t *testing.T) {
	for name, c := range map[string]struct {
		finished int
		options  savepoint.Options
		asStored bool
		want     int
	}{
		"large":         {finished: manyFinished, want: 1},
		"small":         {finished: manyFinished - 1},
		"FinalAsStored": {finished: manyFinished, asStored: true},
		"read-only":     {finished: manyFinished, options: savepoint.Options{ReadOnly: true}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log adviceLog
				c.options.Logger = log.logger()
				k := boutKind()
				k.FinalAsStored = c.asStored
				s := storeWithFinished(t, c.finished).start(t, c.options, k)
				assert.Equal(t, c.want, log.count())

				_, err := savepoint.Register(s.DB(), k)
				require.NoError(t, err)
				assert.Equal(t, c.want, log.count(), "after a second Register")
			})
		})
	}
}

// The advice comes once, whether or not the rehearsal gives it.
func TestRegister_AdviceAfterRehearsal(t *testing.T) {
	unchanged := func(*bout) {}
	for name, k := range map[string]savepoint.Kind[bout]{"new version": boutKind2(unchanged, unchanged), "same version": boutKind()} {
		t.Run(name+"/same database", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log adviceLog
				s := storeWithFinished(t, manyFinished).start(t, savepoint.Options{Logger: log.logger()}, k)
				require.NoError(t, s.DB().Rehearse(t.Context()))
				assert.Equal(t, 1, log.count())
			})
		})
		t.Run(name+"/handover", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log adviceLog
				b := storeWithFinished(t, manyFinished)
				var ctx context.Context
				b.run(t, savepoint.Options{Logger: log.logger(), ReadOnly: true}, k, func(s *savepoint.Store[bout]) {
					require.NoError(t, s.DB().Rehearse(t.Context()))
					ctx = succession.WithWarmStart(t.Context(), bridge.Of(s.DB()).WarmUp(t.Context(), nil, true))
				})
				db, err := savepoint.OpenContext(ctx, "", &savepoint.Options{Engine: b.Share(), Logger: log.logger()})
				require.NoError(t, err)
				defer db.Close()
				bridge.Of(db).SetLargeKind(largeBouts)
				_, err = savepoint.Register(db, k)
				require.NoError(t, err)
				assert.Equal(t, 1, log.count())
			})
		})
	}
}

func TestRegister_AdviceForKeep(t *testing.T) {
	type room struct{ Phase string }
	synctest.Test(t, func(t *testing.T) {
		b := newBoutStore()
		k := keep.Kind[room]{Name: "room", Phase: func(r *room) string { return r.Phase }, Final: []string{"over"}}
		for _, want := range []int{0, 1} {
			var log adviceLog
			db := dbtest.Open(t, "", &savepoint.Options{Engine: b.Share(), Logger: log.logger()})
			bridge.Of(db).SetLargeKind(largeBouts)
			rooms := dbtest.Succeeds[*keep.Store[room]](t)(keep.Register(db, k))
			assert.Equal(t, want, log.count())
			for i := range manyFinished {
				rooms.Go(t.Context(), fmt.Sprint(want, "-", i), &room{"over"})
			}
			require.NoError(t, db.Close())
		}
	})
}
