//go:build slow

package write_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestHost_FunctionsThatEnd calls every method of DB and Store while a function of the kind panics
// or calls runtime.Goexit, as t.FailNow does. No panic may reach the caller, and nothing may stay
// locked.
func TestHost_FunctionsThatEnd(t *testing.T) {
	ways := map[string]func(){"panic": func() { panic("in a function of the kind") }, "Goexit": runtime.Goexit}
	for i, function := range nestFunctions {
		for way, end := range ways {
			t.Run(function+" "+way, func(t *testing.T) {
				long.Sample(t, i%3 == 1 && (way == "panic") == (i%2 == 0) && (i < 6 || long.Race()))
				synctest.Test(t, func(t *testing.T) {
					minute := func() (context.Context, func()) { return context.WithTimeout(context.Background(), time.Minute) }
					reached := 0
					for i, methods := 0, 1; i < methods; i++ {
						for _, warm := range []bool{true, false} {
							// The first iteration determines the number of methods. Only the last
							// method calls Merge.
							if long.Quick() && i > 0 && i < methods-1 && (i%2 == 0) != warm {
								continue
							}
							id := "a"
							if function == "New" {
								id = "new"
							}
							ctx, cancel := minute()
							e := keptMemory()
							db, s := openNests(t, e, savepoint.Hybrid, 1)
							alive(t, ctx, s, "a", "other")
							require.NoError(t, db.Close())
							db, s = openNests(t, e, savepoint.Hybrid, 2)
							if warm {
								alive(t, ctx, s, "a", "other")
							}
							all := methodsOf(t, db, s)
							methods = len(all)
							nestHook.set(function, end)
							what := fmt.Sprintf("%s, warm %t", all[i].name, warm)
							ended := make(chan struct{})
							go func() {
								defer close(ended)
								defer func() { // a loop body is the caller's own code
									if p := recover(); function != "loop" {
										assert.Nil(t, p, what)
									}
								}()
								_ = all[i].call(ctx, id)
							}()
							<-ended
							if !nestHook.armed() {
								reached++
							}
							nestHook.set("", nil)
							cancel()
							ctx, cancel = minute()
							if !errors.Is(db.Flush(ctx), savepoint.ErrClosed) {
								time.Sleep(11 * time.Second) // so that a quarantined machine is retried
								assert.True(t, alive(t, ctx, s, "a", "other"), what)
							}
							cancel()
							require.NoError(t, db.Close(), what)
						}
					}
					assert.Positive(t, reached, "verbs that call the function")
				})
			})
		}
	}
}

// endingHandler is a log handler that panics or otherwise misbehaves on each line above Info.
type endingHandler struct {
	slog.Handler
	end func()
}

func (h endingHandler) Handle(_ context.Context, r slog.Record) error {
	if r.Level > slog.LevelInfo {
		h.end()
	}
	return nil
}

// TestHost_LogHandler stops all writing, which the committer logs, with log handlers that panic,
// exit their goroutine, block or use the database. Nothing may wait for the handlers, and the lost
// lines are counted.
func TestHost_LogHandler(t *testing.T) {
	for way, end := range map[string]func(db *savepoint.DB, block chan struct{}){
		"panic":  func(*savepoint.DB, chan struct{}) { panic("in the log handler") },
		"Goexit": func(*savepoint.DB, chan struct{}) { runtime.Goexit() },
		"block":  func(_ *savepoint.DB, block chan struct{}) { <-block },
		"use":    func(db *savepoint.DB, _ chan struct{}) { _ = db.Flush(context.Background()); _ = db.Close() },
	} {
		t.Run(way, func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				f, block := faulty.New(), make(chan struct{})
				var db *savepoint.DB
				h := endingHandler{slog.NewTextHandler(io.Discard, nil), func() { end(db, block) }}
				db, s := tally.OpenFaulty(t, f, savepoint.Options{Logger: slog.New(h)}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
				tally.Add(t, s, "g", 3)
				f.Inject(faulty.FailCommits(faulty.ErrDisk))
				start := time.Now()
				_, err := s.Append(ctx, "g", tally.Added{N: 4})
				require.ErrorIs(t, err, savepoint.ErrInDoubt)
				_, err = s.Append(ctx, "other", tally.Added{N: 4})
				require.Error(t, err)
				assert.Zero(t, time.Since(start), "nothing waits for the handler")
				require.NoError(t, db.Close())
				assert.LessOrEqual(t, time.Since(start), 2*time.Second)
				if way == "panic" || way == "Goexit" {
					assert.EqualValues(t, 1, db.Stats().Log.Failed)
				}
				close(block)
			})
		})
	}
}
