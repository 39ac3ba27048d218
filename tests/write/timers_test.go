package write_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// round is a game in which a turn lasts 20 ms.
type round struct{ Turn int }

const turnTime = 20 * time.Millisecond

type timedOut struct{ Turn int }

func (e timedOut) Apply(r *round, _ savepoint.Meta) error {
	if e.Turn != r.Turn {
		return fmt.Errorf("turn %d is over", e.Turn)
	}
	r.Turn++
	return nil
}

func rounds(t testing.TB, db *savepoint.DB) *savepoint.Store[round] {
	s, err := savepoint.Register(db, savepoint.Kind[round]{
		Name:       "round",
		Events:     savepoint.Events[round]{"timed_out": timedOut{}},
		Unrecorded: true,
		Phase: func(r *round) string {
			if r.Turn > 1e6 {
				return "over"
			}
			return "turn"
		},
		Final: []string{"over"},
		Timer: func(s *savepoint.State[round]) (time.Time, savepoint.Event[round]) {
			if s.Phase == "over" {
				return time.Time{}, nil
			}
			return s.Updated.Add(turnTime), timedOut{s.Value.Turn}
		},
	})
	require.NoError(t, err)
	return s
}

const timersFile = "SAVEPOINT_TEST_TIMERS"

// TestTimers_Child is the process that TestStore_RunTimers_Killed kills.
func TestTimers_Child(t *testing.T) {
	path := os.Getenv(timersFile)
	if path == "" {
		t.Skip("run by TestStore_RunTimers_Killed")
	}
	db := dbtest.Open(t, path, &savepoint.Options{LockTimeout: 10 * time.Second})
	s := rounds(t, db)
	var before []savepoint.Head
	for h, err := range s.List(t.Context(), savepoint.ListOptions{}) {
		require.NoError(t, err)
		before = append(before, h)
	}
	go func() {
		for _, h := range before {
			for range s.Watch(t.Context(), h.ID, h.Seq) {
				break
			}
		}
		fmt.Println("each game has timed out")
	}()
	t.Log(s.RunTimers(t.Context()))
}

// TestStore_RunTimers_Killed checks that a timer fires once for each turn, and never early,
// although the process is killed again and again.
func TestStore_RunTimers_Killed(t *testing.T) {
	t.Parallel()
	const games = 50
	kills, rng := long.N(t, 4, 200), rand.New(rand.NewPCG(long.Seed(t), 0))
	path := filepath.Join(t.TempDir(), "game.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	for i := range games {
		_, err := rounds(t, db).Append(t.Context(), fmt.Sprint(i), timedOut{0})
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
	for range kills {
		child := exec.Command(os.Args[0], "-test.run=^TestTimers_Child$")
		child.Env = append(os.Environ(), timersFile+"="+path)
		out, err := child.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, child.Start())
		_, err = bufio.NewReader(out).ReadString('\n') // a busy host takes a long time to get this far
		require.NoError(t, err)
		time.Sleep(time.Duration(rng.IntN(200)) * time.Millisecond)
		require.NoError(t, child.Process.Kill())
		_ = child.Wait()
	}
	s := rounds(t, dbtest.Open(t, path, nil))
	least, most := 1<<30, 0
	for i := range games {
		turn, last := 0, time.Time{}
		for _, r := range dbtest.Records(t, s, fmt.Sprint(i)) {
			require.Equal(t, timedOut{turn}, r.Event)
			require.False(t, r.Time.Before(last.Add(turnTime)), "turn %d of game %d is over after %s", turn, i, r.Time.Sub(last))
			if turn > 0 {
				require.Equal(t, savepoint.OriginTimeout, r.Origin)
			}
			turn, last = turn+1, r.Time
		}
		least, most = min(least, turn), max(most, turn)
	}
	t.Logf("%d kills: each of %d games has timed out %d to %d times", kills, games, least, most)
	assert.GreaterOrEqual(t, least, kills, "the timers hardly ran")
}

// TestStore_RunTimers_Stuck checks that an event that does not advance the timer is rejected
// instead of being appended repeatedly.
func TestStore_RunTimers_Stuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dbtest.NewClock()
		db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{Now: c.Now})
		s, err := savepoint.Register(db, savepoint.Kind[round]{Name: "stuck", Events: savepoint.Events[round]{"timed_out": timedOut{}}, Unrecorded: true,
			Timer: func(s *savepoint.State[round]) (time.Time, savepoint.Event[round]) {
				return s.Created, timedOut{s.Value.Turn}
			}})
		require.NoError(t, err)
		_, err = s.Append(t.Context(), "a", timedOut{0})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		assert.ErrorIs(t, s.RunTimers(ctx), context.DeadlineExceeded)
		st, err := s.Load(t.Context(), "a")
		require.NoError(t, err)
		assert.EqualValues(t, 1, st.Seq)
	})
}

// alarm rings once, at the time in its state.
type alarm struct {
	At   time.Time
	Rang int
	Off  bool
}

type (
	alarmSet struct{ At time.Time }
	alarmOff struct{}
	rang     struct{}
)

func (e alarmSet) Apply(a *alarm, _ savepoint.Meta) error { a.At = e.At; return nil }
func (alarmOff) Apply(a *alarm, _ savepoint.Meta) error   { a.Off = true; return nil }
func (rang) Apply(a *alarm, m savepoint.Meta) error {
	if m.Time.Before(a.At) {
		return errors.New("too early")
	}
	a.At, a.Rang = time.Time{}, a.Rang+1
	return nil
}

var alarmKind = savepoint.Kind[alarm]{
	Name:       "alarm",
	Events:     savepoint.Events[alarm]{"set": alarmSet{}, "off": alarmOff{}, "rang": rang{}},
	Unrecorded: true,
	Phase: func(a *alarm) string {
		if a.Off {
			return "off"
		}
		return "on"
	},
	Final: []string{"off"},
	Timer: func(s *savepoint.State[alarm]) (time.Time, savepoint.Event[alarm]) { return s.Value.At, rang{} },
}

func alarms(t testing.TB, db *savepoint.DB, timer func(*savepoint.State[alarm]) (time.Time, savepoint.Event[alarm])) *savepoint.Store[alarm] {
	k := alarmKind
	if timer != nil {
		k.Timer = timer
	}
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	return s
}

// TestStore_RunTimers_Follows checks that the timer follows the latest stored state, whether it was
// set, moved, rejected by the store, forked, undone or is far in the future. The time at which it
// fires must match to the microsecond.
func TestStore_RunTimers_Follows(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, err := savepoint.Open("faulty", &savepoint.Options{Engine: f})
		require.NoError(t, err)
		s, start := alarms(t, db, nil), time.Now()
		at := func(seconds int) alarmSet { return alarmSet{start.Add(time.Duration(seconds)*time.Second + 300)} }
		set := func(id string, events ...savepoint.Event[alarm]) {
			for _, ev := range events {
				_, err := s.Append(ctx, id, ev)
				require.NoError(t, err)
			}
		}
		set("before", at(-5))
		set("never", alarmSet{time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)})
		set("off", at(10), alarmOff{})
		ran := make(chan error, 1)
		go func() { ran <- s.RunTimers(ctx) }()
		synctest.Wait()
		require.ErrorIs(t, s.RunTimers(ctx), savepoint.ErrBusy)
		set("later", at(10), at(20))
		set("sooner", at(20), at(10))
		set("off2", at(10), alarmOff{})
		set("fails", at(10))
		heal := f.Inject(faulty.RejectAllSteps(engine.ErrDiskFull))
		_, err = s.Append(ctx, "fails", at(30))
		require.ErrorIs(t, err, savepoint.ErrDiskFull)
		heal()
		set("undone", at(15), at(30))
		_, err = s.Update(ctx, "undone", func(m *savepoint.Machine[alarm]) error { return m.RevertTo(savepoint.BeforeLast()) })
		require.NoError(t, err)
		_, err = s.Fork(ctx, "later", savepoint.AtSeq(1), "fork")
		require.NoError(t, err)
		set("redacted", at(40))
		require.NoError(t, s.Redact(ctx, "redacted", []uint64{1}, func(r *savepoint.Record[alarm]) error { r.Event = at(12); return nil }))

		time.Sleep(time.Minute)
		got := map[string]int{}
		for h, err := range s.List(ctx, savepoint.ListOptions{}) {
			require.NoError(t, err)
			got[h.ID] = -1
			for r, err := range s.Events(ctx, h.ID, savepoint.EventRange{}) {
				require.NoError(t, err)
				if r.Name == "rang" {
					assert.Equal(t, -1, got[h.ID], "%s rang twice", h.ID)
					got[h.ID] = int(r.Time.Sub(start) / time.Second)
				}
			}
		}
		assert.Equal(t, map[string]int{"before": 0, "never": -1, "off": -1, "later": 20, "sooner": 10, "off2": -1, "fails": 10, "undone": 15, "fork": 10, "redacted": 12}, got)
		require.NoError(t, db.Close())
		assert.ErrorIs(t, <-ran, savepoint.ErrClosed)
	})
}

// TestStore_RunTimers_Bad checks what is reported if Timer returns no event or panics, and that
// RunTimers returns when writing has stopped.
func TestStore_RunTimers_Bad(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		var refused []string
		var mu sync.Mutex
		db, err := savepoint.Open("faulty", &savepoint.Options{Engine: f, Hooks: []savepoint.Hooks{{Refused: func(w report.Write) {
			mu.Lock()
			defer mu.Unlock()
			refused = append(refused, w.Err.Error())
		}}}})
		require.NoError(t, err)
		s := alarms(t, db, func(s *savepoint.State[alarm]) (time.Time, savepoint.Event[alarm]) {
			if s.ID == "panics" {
				panic("no timer")
			}
			return s.Value.At, nil
		})
		_, err = s.Update(ctx, "x", func(*savepoint.Machine[alarm]) error { return s.RunTimers(ctx) })
		require.ErrorIs(t, err, savepoint.ErrNested)
		ran := make(chan error, 1)
		go func() { ran <- s.RunTimers(ctx) }()
		synctest.Wait()
		for _, id := range []string{"panics", "nothing"} {
			_, err = s.Append(ctx, id, alarmSet{time.Now()})
			require.NoError(t, err)
		}
		time.Sleep(90 * time.Second)
		mu.Lock()
		all := strings.Join(refused, "\n")
		mu.Unlock()
		assert.Equal(t, 2, strings.Count(all, "panic in Timer: no timer"), "once, and again after a minute: %s", all)
		assert.Equal(t, 2, strings.Count(all, "but no event"), all)
		f.Inject(faulty.FailCommits(errors.New("the disk is gone")))
		_, err = s.Append(ctx, "x", alarmSet{})
		require.Error(t, err)
		assert.ErrorIs(t, <-ran, savepoint.ErrStopped)
		_ = db.Close()
	})
}

// TestTimers_FinalPhaseRenamed checks that a timer fires for a machine that is stored in a final
// phase, if a migration moves it to one that is not final.
func TestTimers_FinalPhaseRenamed(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		at := dbtest.Somewhere(t)
		dbtest.Use(t, at, tally.Plain(), func(s *savepoint.Store[tally.State]) {
			_, err := s.Append(ctx, "g", &tally.Turned{To: "end"})
			require.NoError(t, err)
		})
		k := tally.V2(func(d savepoint.Doc) { d["Phase"] = "any" })
		k.Final = []string{"end"}
		k.Timer = func(s *savepoint.State[tally.State]) (time.Time, savepoint.Event[tally.State]) {
			return s.Updated, &tally.Turned{To: "end"}
		}
		dbtest.UseWith(t, at, savepoint.Options{NoVerify: true}, k, func(s *savepoint.Store[tally.State]) {
			running, stop := context.WithTimeout(ctx, time.Minute)
			defer stop()
			require.ErrorIs(t, s.RunTimers(running), context.DeadlineExceeded)
			st, err := s.Load(ctx, "g")
			require.NoError(t, err)
			assert.Equal(t, "end", st.Value.Phase)
		})
	})
}
