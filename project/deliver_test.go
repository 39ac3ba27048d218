package project_test

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/project"
	"github.com/liap-tui/savepoint/report"
)

type Dealt struct{ Cards []byte }

func (*Dealt) Apply(*Score, savepoint.Meta) error { return nil }

// Changes that the handler and Aside make to records affect neither retries nor the position.
func TestRun_HandlerModifiesBatch(t *testing.T) {
	type batch = []savepoint.AnyRecord
	for name, modify := range map[string]func(batch){
		"filter":  func(b batch) { _ = slices.DeleteFunc(b, func(r savepoint.AnyRecord) bool { return r.Seq > 1 }) },
		"reverse": slices.Reverse[batch],
		"clear":   func(b batch) { clear(b) },
		"append":  func(b batch) { _ = append(b[:len(b)-1], savepoint.AnyRecord{}, savepoint.AnyRecord{}) },
		"pos":     func(b batch) { b[len(b)-1].Pos += 2 },
		"tags":    func(b batch) { b[0].Tags[0] = "changed" },
		"event":   func(b batch) { b[0].Event.(*Dealt).Cards[0] = 99 },
	} {
		bubble(t, name, func(t *testing.T) {
			db := openWith(t, savepoint.Memory, savepoint.Options{})
			s := must(savepoint.Register(db, savepoint.Kind[Score]{Name: "score", Events: savepoint.Events[Score]{"dealt": &Dealt{}}, Unrecorded: true}))
			for i := range byte(6) {
				must(s.Append(t.Context(), "m", &Dealt{[]byte{i + 1}}, savepoint.Tag("tag")))
			}
			var calls []string
			inspect := func(who string, b batch) {
				for _, r := range b {
					assert.Equal(t, []any{r.Seq, []string{"tag"}, &Dealt{[]byte{byte(r.Seq)}}}, []any{r.Pos, r.Tags, r.Event})
					who += fmt.Sprint(" ", r.Seq)
				}
				calls = append(calls, who)
				modify(b)
			}
			busy := true
			p := launch(t, db, project.Options{Batch: 3, Tries: 2, Aside: func(r savepoint.AnyRecord, _ error) (err error) {
				if inspect("aside", batch{r}); busy {
					busy, err = false, savepoint.ErrBusy
				}
				return err
			}}, func(_ context.Context, b batch) error {
				if inspect("fn", b); strings.Contains(calls[len(calls)-1], "2") {
					return errScore
				}
				return nil
			})
			pass(time.Minute)
			p.stop()
			assert.Equal(t, []string{"fn 1 2 3", "fn 1", "fn 2", "fn 2", "aside 2", "aside 2", "fn 3", "fn 4", "fn 5 6"}, calls)
			assert.EqualValues(t, 6, must(db.FeedPos(t.Context(), "p")))
		})
	}
}

type sqlState string

func (s sqlState) Error() string    { return "SQLSTATE " + string(s) }
func (s sqlState) SQLState() string { return string(s) }

func TestRun_TransientErrors(t *testing.T) {
	for _, cause := range []error{
		savepoint.ErrDiskFull, savepoint.ErrUnavailable, &savepoint.InDoubtError{Cause: io.EOF}, savepoint.ErrBusy, savepoint.ErrAborted,
		context.DeadlineExceeded, driver.ErrBadConn, syscall.ECONNREFUSED, syscall.ECONNRESET, sqlState("40001"), sqlState("57P01"),
		&fs.PathError{Op: "write", Path: "results", Err: syscall.ENOSPC},
		&net.DNSError{Err: "server misbehaving"},
		&url.Error{Op: "Post", Err: &net.OpError{Op: "dial", Err: errScore}},
		&url.Error{Op: "Post", Err: io.EOF},
	} {
		bubble(t, cause.Error(), func(t *testing.T) {
			db, s := open(t, savepoint.Memory)
			add(t, s, "m", 1, 2, 3)
			begin := time.Now()
			failUntil := func(d time.Duration) error {
				if time.Since(begin) < d {
					return fmt.Errorf("pay: %w", cause)
				}
				return nil
			}
			p := launch(t, db, project.Options{Tries: 1, Aside: func(savepoint.AnyRecord, error) error { return failUntil(2 * time.Hour) }},
				func(_ context.Context, records []savepoint.AnyRecord) error {
					err := failUntil(time.Hour)
					if err == nil && slices.Contains(points(records), 2) {
						return errScore
					}
					return err
				})
			pass(3 * time.Hour)
			require.NoError(t, p.ended())
			assert.Equal(t, []int{1, 3}, p.points())
			require.Len(t, p.setAside(), 1)
			assert.ErrorIs(t, p.setAside()[0].err, errScore)
		})
	}
}

// Some errors implement net.Error although they have nothing to do with an outage.
func TestRun_PermanentErrors(t *testing.T) {
	for _, cause := range []error{
		&fs.PathError{Op: "open", Path: "results", Err: syscall.ENOENT},
		&url.Error{Op: "parse", Err: errScore},
		sqlState("23505"),
		io.ErrUnexpectedEOF,
	} {
		bubble(t, cause.Error(), func(t *testing.T) {
			db, s := open(t, savepoint.Memory)
			add(t, s, "m", 1)
			p := launch(t, db, accepting, func(context.Context, []savepoint.AnyRecord) error { return cause })
			pass(2 * time.Minute)
			assert.Len(t, p.setAside(), 1)
		})
	}
}

func TestRun_FatalErrorsSkipNothing(t *testing.T) {
	for _, cause := range []error{savepoint.ErrClosed, errors.Join(savepoint.ErrStopped, savepoint.ErrDiskFull), &savepoint.HistoryError{At: 9}} {
		bubble(t, cause.Error(), func(t *testing.T) {
			db, s := open(t, savepoint.Memory)
			add(t, s, "m", 1, 2)
			p := launch(t, db, accepting, func(context.Context, []savepoint.AnyRecord) error { return cause })
			pass(time.Hour)
			assert.ErrorIs(t, p.ended(), cause)
			assert.Empty(t, p.setAside())
			assert.Zero(t, must(db.FeedPos(t.Context(), "p")))
			assert.True(t, db.Stats().Feeds["p"].Stopped)
		})
	}
}

// A batch that is too large for the handler's own deadline must not be retried forever.
func TestRun_TimeoutSplitsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, s := open(t, savepoint.Memory)
		add(t, s, "m", 1, 2, 3)
		p := launch(t, db, project.Options{}, func(_ context.Context, records []savepoint.AnyRecord) error {
			if len(records) > 1 {
				return context.DeadlineExceeded
			}
			return nil
		})
		pass(time.Minute)
		assert.Equal(t, []int{1, 2, 3}, p.points())
	})
}

// An outage of the database itself neither ends Run nor repeats a batch.
func TestRun_StoreOutage(t *testing.T) {
	for name, fault := range map[string]func(context.Context, string) error{
		"full":     failing("write feed/p", savepoint.ErrDiskFull),
		"in doubt": failing("write feed/p", savepoint.ErrInDoubt),
		"feed":     failing("feed", savepoint.ErrUnavailable),
		"all notes": func(_ context.Context, call string) error {
			if strings.HasPrefix(call, "write") {
				return savepoint.ErrDiskFull
			}
			return nil
		},
		"timeout": func(ctx context.Context, call string) error {
			if _, limited := ctx.Deadline(); limited && call == "write feed/p" {
				return context.DeadlineExceeded
			}
			return nil
		},
	} {
		for _, shared := range []bool{false, true} {
			bubble(t, fmt.Sprint(name, " shared=", shared), func(t *testing.T) {
				store := faulty.NewMemory()
				db := openWith(t, "scores", savepoint.Options{Engine: store, Shared: shared})
				s := must(savepoint.Register(db, scoreKind()))
				p := launch(t, db, accepting, nil)
				add(t, s, "m", 1)
				synctest.Wait()
				heal := store.Inject(onCalls(fault))
				add(t, s, "m", 2)
				pass(10 * time.Minute)
				assert.Equal(t, []string{"projection_stuck"}, reasons(db))
				heal()
				last := add(t, s, "m", 3)
				pass(2 * time.Minute)
				require.NoError(t, p.ended())
				assert.Equal(t, []int{1, 2, 3}, p.points())
				assert.Equal(t, report.FeedStats{Pos: last}, db.Stats().Feeds["p"])
			})
		}
	}
}

func TestRun_HealthWhileResumeHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := open(t, savepoint.Memory)
		launch(t, db, project.Options{Resume: func(ctx context.Context) (string, error) { <-ctx.Done(); return "", ctx.Err() }}, nil)
		pass(2 * time.Minute)
		assert.Equal(t, []string{"projection_lag"}, reasons(db))
	})
}

func TestRun_Health(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, s := open(t, savepoint.Memory)
		stats := func() report.FeedStats { return db.Stats().Feeds["p"] }
		results := make(chan error)
		handle := func(ctx context.Context, _ []savepoint.AnyRecord) error {
			select {
			case err := <-results:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		p := launch(t, db, project.Options{Tries: 2}, handle)
		pass(time.Hour)
		assert.Empty(t, reasons(db), "idle")

		add(t, s, "m", 1)
		pass(59 * time.Second)
		assert.Equal(t, report.FeedStats{Behind: 1, Lag: 59 * time.Second}, stats())
		assert.Empty(t, reasons(db))
		pass(2 * time.Second)
		assert.Equal(t, []string{"projection_lag"}, reasons(db))

		results <- errScore
		synctest.Wait()
		assert.Equal(t, []string{"projection_stuck"}, reasons(db))
		results <- errScore
		<-p.done
		assert.Equal(t, []string{"projection_stopped"}, reasons(db))
		assert.Contains(t, db.Health().String(), errScore.Error())

		p = launch(t, db, project.Options{Tries: 1, Aside: accepting.Aside}, handle)
		results <- errScore
		synctest.Wait()
		assert.Equal(t, report.FeedStats{Pos: 1, SetAside: 1}, stats())
		assert.Equal(t, []string{"projection_skipped"}, reasons(db))
		require.ErrorIs(t, launch(t, db, accepting, nil).wait(), savepoint.ErrBusy)

		add(t, s, "m", 2)
		for range 2 {
			pass(2 * time.Minute)
			db.Health()
		}
		p.stop()
		assert.Equal(t, report.FeedStats{Pos: 1, Behind: 1, SetAside: 1}, stats(), "canceled")
		assert.Empty(t, reasons(db))

		p = launch(t, db, accepting, handle)
		synctest.Wait()
		require.NoError(t, db.Close())
		require.ErrorIs(t, p.wait(), savepoint.ErrClosed)
		assert.False(t, stats().Stopped, "closed")
	})
}
