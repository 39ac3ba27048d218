package removal_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// These tests stop a redaction while it holds its game's lock, and check that everything else goes
// on. They run in a bubble, whose clock advances only while all goroutines are blocked.

type parlor struct {
	Guest string
	Sips  int
	Due   time.Time
	Left  bool
}

type (
	guestCame  struct{ Name string }
	guestSat   struct{ Until time.Time }
	guestSip   struct{}
	guestWent  struct{}
	parlorSite struct {
		*savepoint.Store[parlor]
		t   *testing.T
		ctx context.Context
	}
)

// duringParlorReplay is called when a redaction replays the guest's arrival.
var duringParlorReplay atomic.Pointer[func()]

func (e guestCame) Apply(p *parlor, _ savepoint.Meta) error {
	if wait := duringParlorReplay.Load(); wait != nil && e.Name == "nobody" {
		(*wait)()
	}
	p.Guest = e.Name
	return nil
}

func (e guestSat) Apply(p *parlor, _ savepoint.Meta) error {
	p.Due = e.Until
	return nil
}

func (guestSip) Apply(p *parlor, _ savepoint.Meta) error {
	p.Sips++
	p.Due = time.Time{}
	return nil
}

func (guestWent) Apply(p *parlor, _ savepoint.Meta) error {
	p.Left = true
	return nil
}

// inParlors runs fn with the games "a" and "b", which have two records each.
func inParlors(t *testing.T, o savepoint.Options, fn func(s *parlorSite)) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		path := dbtest.NewPath(t)
		if o.Shared {
			path, o.Engine = "", memory.New().Share()
		}
		s := &parlorSite{t: t, ctx: ctx, Store: dbtest.OpenKind(t, path, o, savepoint.Kind[parlor]{
			Name:       "parlor",
			Events:     savepoint.Events[parlor]{"came": guestCame{}, "sat": guestSat{}, "sip": guestSip{}, "went": guestWent{}},
			Unrecorded: true,
			Phase:      func(p *parlor) string { return map[bool]string{false: "open", true: "closed"}[p.Left] },
			Final:      []string{"closed"},
			Timer: func(st *savepoint.State[parlor]) (time.Time, savepoint.Event[parlor]) {
				return st.Value.Due, guestSip{}
			},
		})}
		for _, id := range []string{"a", "b"} {
			dbtest.AppendAll(t, s.Store, id, guestCame{"Ottoline"}, guestSip{})
		}
		fn(s)
	})
}

// startRedaction redacts a game, and stops in the callback until finish is called.
func (s *parlorSite) startRedaction(id string) (finish func() error) {
	resume := make(chan struct{})
	result := make(chan error, 1)
	go func() {
		result <- s.Redact(s.ctx, id, []uint64{1}, func(r *savepoint.Record[parlor]) error {
			<-resume
			r.Event = guestCame{"nobody"}
			return nil
		})
	}()
	synctest.Wait()
	finish = sync.OnceValue(func() error {
		close(resume)
		return <-result
	})
	s.t.Cleanup(func() { finish() })
	return finish
}

// sipsAtOnce checks that a move does not wait.
func (s *parlorSite) sipsAtOnce(id string) {
	s.t.Helper()
	start := time.Now()
	_, err := s.Append(s.ctx, id, guestSip{})
	require.NoError(s.t, err)
	require.Zero(s.t, time.Since(start))
}

// startToast starts a transaction that writes to the games in order.
func (s *parlorSite) startToast(ids ...string) <-chan error {
	result := make(chan error, 1)
	go func() {
		result <- s.DB().Update(s.ctx, func(tx *savepoint.Tx) error {
			for _, id := range ids {
				m, err := s.In(tx, id)
				if err == nil {
					err = m.Append(guestSip{})
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}()
	synctest.Wait()
	return result
}

func (s *parlorSite) requireState(id, guest string, sips int) {
	s.t.Helper()
	p := dbtest.Load(s.t, s.Store, id).Value
	require.Equal(s.t, []any{guest, sips}, []any{p.Guest, p.Sips}, id)
}

func TestRedact_DelaysNoOtherMove(t *testing.T) {
	for name, o := range map[string]savepoint.Options{
		"default":        {},
		"one queue slot": {Queue: 1},
		"tiny cache":     {Cache: savepoint.CacheOptions{Machines: 1}},
		"no cache":       {Cache: savepoint.CacheOptions{Off: true}},
		"shared":         {Shared: true, Queue: 1},
	} {
		t.Run(name, func(t *testing.T) {
			o.Waiting = 8
			inParlors(t, o, func(s *parlorSite) {
				finish := s.startRedaction("a")
				var moves sync.WaitGroup
				var busy atomic.Int64
				for range 20 {
					moves.Go(func() {
						if _, err := s.Append(s.ctx, "a", guestSip{}); errors.Is(err, savepoint.ErrBusy) {
							busy.Add(1)
						}
					})
				}
				synctest.Wait()
				require.EqualValues(s.t, 12, busy.Load())
				for i := range 10 {
					s.sipsAtOnce(fmt.Sprint("new", i))
					s.sipsAtOnce("b")
				}
				if o.Cache.Machines > 0 {
					require.Positive(s.t, dbtest.CacheStats(s.DB()).Evicted)
				}
				require.Len(s.t, dbtest.Records(s.t, s.Store, "a"), 2, "reading the log is not rejected as busy")
				require.NoError(s.t, finish())
				moves.Wait()
				s.requireState("a", "nobody", 9)
			})
		})
	}
}

func TestRedact_WaitingMovesKeepTheirOrder(t *testing.T) {
	for name, behindToast := range map[string]bool{"alone": false, "behind a transaction": true} {
		t.Run(name, func(t *testing.T) {
			inParlors(t, savepoint.Options{}, func(s *parlorSite) {
				finish := s.startRedaction("a")
				var want, got [50]uint64
				sips := 1 + len(got)
				if behindToast { // It gives way and waits without loading the game. Its next run comes last.
					s.startToast("b", "a")
					sips++
				}
				for i := range got {
					want[i] = uint64(3 + i)
					go func() {
						head, _ := s.Append(s.ctx, "a", guestSip{})
						got[i] = head.Seq
					}()
					synctest.Wait()
				}
				require.NoError(s.t, finish())
				time.Sleep(time.Second)
				synctest.Wait()
				s.requireState("a", "nobody", sips)
				require.Equal(s.t, want, got)
			})
		})
	}
}

func TestRedact_ReplayDelaysNoOtherGame(t *testing.T) {
	inParlors(t, savepoint.Options{Queue: 1}, func(s *parlorSite) {
		resume := make(chan struct{})
		duringParlorReplay.Store(new(func() { <-resume }))
		defer duringParlorReplay.Store(nil)
		redacted := make(chan error, 1)
		finish := s.startRedaction("a")
		go func() { redacted <- finish() }()
		synctest.Wait()
		toast := s.startToast("b", "a")
		func() {
			defer close(resume)
			require.Empty(s.t, redacted)
			s.sipsAtOnce("b")
		}()
		require.NoError(s.t, errors.Join(<-redacted, <-toast))
	})
}

// A transaction that needs the game must not keep its other games while it waits.
func TestRedact_WaitingTransactionHoldsNoOtherGame(t *testing.T) {
	for _, waitsFirst := range []bool{false, true} {
		inParlors(t, savepoint.Options{}, func(s *parlorSite) {
			leave := make(chan struct{})
			go s.View(s.ctx, "a", func(*savepoint.State[parlor]) error {
				<-leave
				return nil
			})
			synctest.Wait()
			finish := s.startRedaction("a") // It is next in line.
			var toast <-chan error
			if waitsFirst {
				toast = s.startToast("b", "a")
			}
			close(leave)
			synctest.Wait()
			if !waitsFirst {
				toast = s.startToast("b", "a")
			}
			s.sipsAtOnce("b")
			time.Sleep(time.Minute)
			s.sipsAtOnce("b")
			require.Empty(s.t, toast)
			require.NoError(s.t, errors.Join(finish(), <-toast))
			s.requireState("a", "nobody", 2)
			s.requireState("b", "Ottoline", 4)
		})
	}
}

// More timers wait for redactions than the scheduler examines at a time.
func TestRedact_DelaysNoOtherTimer(t *testing.T) {
	inParlors(t, savepoint.Options{}, func(s *parlorSite) {
		dbtest.StartTimers(s.t, s.Store)
		finishes := map[string]func() error{}
		for i := range 100 {
			id := fmt.Sprint("redacted", i)
			dbtest.AppendAll(s.t, s.Store, id, guestCame{"Ottoline"}, guestSat{time.Now().Add(time.Second)})
			finishes[id] = s.startRedaction(id)
		}
		dbtest.AppendAll(s.t, s.Store, "b", guestSat{time.Now().Add(2 * time.Second)})
		time.Sleep(2*time.Second + time.Millisecond)
		s.requireState("b", "Ottoline", 2)
		for id, finish := range finishes {
			require.NoError(s.t, finish())
			s.requireState(id, "nobody", 1) // The timer was first in line.
		}
	})
}

// Each call would fail at the end of the context if it waited for the redaction.
func TestRedact_DelaysNoCallOnTheDatabase(t *testing.T) {
	inParlors(t, savepoint.Options{}, func(s *parlorSite) {
		t, ctx, db := s.t, s.ctx, s.DB()
		must := dbtest.Must(t)
		finish := s.startRedaction("a")

		ack := s.Go(ctx, "b", guestSip{}, savepoint.Within(time.Minute))
		require.NoError(t, db.Flush(ctx))
		must(ack.Wait(ctx))
		must(s.Snapshot(ctx, "b"))
		must(db.BackupFile(ctx, filepath.Join(t.TempDir(), "copy.db")))
		require.NoError(t, db.Pause(ctx, func() error { return nil }))
		must(db.Vacuum(ctx))
		must(db.RecoverAll(ctx, savepoint.RecoverAllOptions{DryRun: true}))
		require.ElementsMatch(t, []string{"a", "b"}, dbtest.ListIDs(t, s.Store, savepoint.ListOptions{}))
		page, err := db.Query(ctx, savepoint.Query{})
		require.NoError(t, err)
		require.Len(t, page.Records, 5)
		for r, err := range db.Feed(ctx, 0) {
			require.NoError(t, err)
			if r.ID == "b" && r.Seq == 3 {
				break
			}
		}
		for r, err := range s.Watch(ctx, "b", 2) {
			require.NoError(t, err)
			require.EqualValues(t, 3, r.Seq)
			break
		}
		// A projection reads these for one game after another.
		past, err := s.At(ctx, "a", savepoint.AtSeq(2))
		require.NoError(t, err)
		require.Equal(t, "Ottoline", past.Value.Guest)
		require.Len(t, dbtest.Records(t, s.Store, "a"), 2)
		dbtest.Verified(t, s.Store, "a")
		require.Empty(t, db.Health().Reasons)

		require.NoError(t, ctx.Err())
		require.NoError(t, finish())
		s.requireState("a", "nobody", 1)
	})
}

func TestRedact_RetentionGoesOnWithOtherGames(t *testing.T) {
	for name, policy := range map[string]savepoint.RetentionPolicy{
		"compaction": {MaxRecords: 1},
		"expiry":     {PurgeAfter: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			inParlors(t, savepoint.Options{Retention: policy, RetainEvery: -1}, func(s *parlorSite) {
				retain := func() (machines int) {
					rep, err := s.DB().Retain(s.ctx)
					require.NoError(s.t, errors.Join(err, errors.Join(rep.Failed...)))
					return rep.Compacted + rep.Purged
				}
				for _, id := range []string{"a", "b"} {
					dbtest.AppendAll(s.t, s.Store, id, guestSip{}, guestSip{}, guestWent{})
				}
				if policy.PurgeAfter > 0 { // Retention notes the age of the records.
					require.Zero(s.t, retain())
					time.Sleep(10 * time.Minute)
				}
				finish := s.startRedaction("a")
				require.Equal(s.t, 1, retain())
				require.NoError(s.t, finish())
				require.Equal(s.t, 1, retain())
			})
		})
	}
}

// No game can be played once Close has begun, so it must not wait for the entire redaction.
func TestRedact_EndsAtClose(t *testing.T) {
	inParlors(t, savepoint.Options{}, func(s *parlorSite) {
		finish := s.startRedaction("a")
		closed := make(chan error)
		go func() { closed <- s.DB().Close() }()
		time.Sleep(time.Second)
		require.ErrorIs(s.t, finish(), savepoint.ErrClosed)
		require.NoError(s.t, <-closed)
	})
}
