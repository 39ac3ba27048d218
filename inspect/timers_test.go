//go:build slow

package inspect_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/internal/feature/timers/scheduler"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

const second = int64(time.Second / time.Microsecond)

type duel struct {
	Waiting bool
}

type turned struct{ Waiting bool }

func (e turned) Apply(d *duel, _ savepoint.Meta) error { d.Waiting = e.Waiting; return nil }

type outage struct {
	Seq      uint64
	From, To int64
	Cause    string
}

type turns struct {
	Timeouts []uint64
	Outages  []outage
}

type deadline struct {
	Since, Due, Fired, Added, Down int64
	Unknown, Why                   string
}

// An arena is a server with one game, whose turns last 8 seconds. It runs in a synctest bubble.
type arena struct {
	*testing.T
	path    string
	options savepoint.Options
	log     bytes.Buffer
	turn    time.Duration
	pauses  bool  // the timer adds Downtime
	began   int64 // in Unix microseconds
	db      *savepoint.DB
	duels   *savepoint.Store[duel]

	version    savepoint.Version
	migrations []savepoint.Migration
}

func inArena(t *testing.T, test func(*arena)) {
	synctest.Test(t, func(t *testing.T) {
		a := &arena{T: t, path: filepath.Join(t.TempDir(), "games.db"), turn: 8 * time.Second, pauses: true, began: time.Now().UnixMicro()}
		a.version = savepoint.V(1, 0, 0)
		a.options.Logger = slog.New(slog.NewTextHandler(&a.log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		defer a.stop()
		test(a)
	})
}

func (a *arena) open() {
	var err error
	a.db, err = savepoint.Open(a.path, &a.options)
	require.NoError(a, err)
}

func (a *arena) start() {
	a.open()
	duels, err := savepoint.Register(a.db, savepoint.Kind[duel]{Name: "duels", Events: savepoint.Events[duel]{"turned": turned{}}, Unrecorded: true,
		Version: a.version, Migrations: a.migrations,
		Timer: func(d *savepoint.State[duel]) (time.Time, savepoint.Event[duel]) {
			switch {
			case !d.Value.Waiting:
				return time.Time{}, nil
			case a.pauses:
				return d.Updated.Add(a.turn + a.db.Downtime(d.Updated)), turned{}
			}
			return d.Updated.Add(a.turn), turned{}
		}})
	require.NoError(a, err)
	a.duels = duels
	go func() { _ = duels.RunTimers(a.Context()) }()
	synctest.Wait()
}

func (a *arena) stop() { require.NoError(a, a.db.Close()); synctest.Wait() }

// crash leaves the file as a killed server would.
func (a *arena) crash() {
	var file []byte
	require.NoError(a, a.db.Pause(a.Context(), func() (err error) { file, err = os.ReadFile(a.path); return err }))
	a.stop()
	require.NoError(a, os.WriteFile(a.path, file, 0o600))
}

func (a *arena) move() {
	_, err := a.duels.Append(a.Context(), "a", turned{true})
	require.NoError(a, err)
}

func (a *arena) wait(seconds time.Duration) { time.Sleep(seconds * time.Second); synctest.Wait() }
func (a *arena) at(seconds int64) int64     { return a.began + seconds*second }
func (a *arena) handler() http.Handler      { return inspect.Handler(a.db, inspect.Options{}) }

func (a *arena) turns(after string) turns {
	return decodeResponse[turns](a, get(a.handler(), "timeline", "kind", "duels", "id", "a", "after", after))
}

func (a *arena) deadline(seq string) deadline {
	d := decodeResponse[deadline](a, get(a.handler(), "deadline", "kind", "duels", "id", "a", "at", seq))
	d.Fired -= d.Fired % second // A timer may be a few milliseconds late.
	return d
}

func TestDeadline_AfterCrash(t *testing.T) {
	inArena(t, func(a *arena) {
		a.start()
		a.wait(5)
		a.move()
		a.crash()
		a.wait(12)
		a.start()
		assert.Regexp(a, `WARN .*the last run crashed.* down_at_most=12s last_active=2000-01-01T00:00:05`, a.log.String())
		a.log.Reset()
		a.wait(13)
		a.stop() // A later outage does not change an earlier deadline.
		a.wait(3)
		a.start()
		a.move()
		assert.Empty(a, a.log.String())
		assert.Equal(a, deadline{Since: a.at(5), Due: a.at(25), Fired: a.at(25), Added: 12 * second, Down: 12 * second}, a.deadline("2"))
		want := turns{[]uint64{2}, []outage{{2, a.at(5), a.at(17), "crashed"}, {3, a.at(30), a.at(33), "stopped"}}}
		assert.Equal(a, want, a.turns("0"))
		assert.Equal(a, turns{Outages: want.Outages[1:]}, a.turns("2"))
		for _, seq := range []string{"", "1", "99", "x"} {
			assert.Equal(a, http.StatusBadRequest, get(a.handler(), "deadline", "kind", "duels", "id", "a", "at", seq).Code, seq)
		}

		a.stop()
		a.turn = time.Minute
		a.start()
		assert.Contains(a, a.deadline("2").Unknown, "has changed")
		assert.Empty(a, a.deadline("2").Why, "the previous state is available")

		a.stop()
		a.options.ReadOnly = true
		a.open()
		assert.Equal(a, want, a.turns("0"))
		assert.Contains(a, a.deadline("2").Unknown, "Go types")
		assert.Zero(a, a.db.Downtime(time.Time{}), "no kind with a timer is registered")
	})
}

// A deadline that lacks the previous state comes with the reason for that.
func TestDeadline_NoPreviousState(t *testing.T) {
	inArena(t, func(a *arena) {
		a.start()
		a.move()
		a.wait(9)
		a.stop()
		v1 := a.version
		a.version = savepoint.V(2, 0, 0)
		a.migrations = []savepoint.Migration{{From: v1, To: a.version, Up: func(savepoint.Doc) (savepoint.Doc, error) { return nil, errors.New("no way up") }}}
		a.start()
		d := a.deadline("2")
		assert.Contains(a, d.Unknown, "no way up")
		assert.Contains(a, d.Why, "migration fails")
	})
}

func TestDeadline_NotExtended(t *testing.T) {
	inArena(t, func(a *arena) {
		a.pauses = false
		a.start()
		a.move()
		a.crash()
		a.wait(12)
		a.open() // A program without timers reports the crash too, and does not hide it from the server.
		a.stop()
		assert.Contains(a, a.log.String(), "down_at_most=12s")
		a.start()
		a.wait(1)
		assert.Equal(a, deadline{Since: a.at(0), Due: a.at(8), Fired: a.at(12), Down: 8 * second}, a.deadline("2"))
		assert.Equal(a, []outage{{2, a.at(0), a.at(12), "crashed"}}, a.turns("0").Outages)
	})
}

// The records of a rollback surround the timer's event, and do not move its deadline.
func TestDeadline_DuringARollback(t *testing.T) {
	inArena(t, func(a *arena) {
		a.start()
		a.move()
		a.wait(1)
		a.stop()
		a.wait(2)
		v1, same := savepoint.V(1, 0, 0), func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
		a.version = savepoint.V(2, 0, 0)
		a.migrations = []savepoint.Migration{{From: v1, To: a.version, Up: same, Down: same}}
		a.start()
		_, err := a.duels.Migrate(a.Context(), savepoint.MigrateOptions{To: v1})
		require.NoError(a, err)
		a.wait(9)
		assert.Equal(a, turns{[]uint64{3}, []outage{{2, a.at(1), a.at(3), "stopped"}}}, a.turns("0"))
		assert.Equal(a, deadline{Since: a.at(0), Due: a.at(10), Fired: a.at(10), Added: 2 * second, Down: 2 * second}, a.deadline("3"))
	})
}

func TestOpen_NoCrashLogged(t *testing.T) {
	inArena(t, func(a *arena) {
		a.start()
		a.move()
		backup := a.path + ".copy"
		_, err := a.db.BackupFile(a.Context(), backup)
		require.NoError(a, err)
		for _, a.path = range []string{a.path, backup, savepoint.Memory} {
			a.stop()
			a.start()
			assert.NotContains(a, a.log.String(), "crashed", a.path)
			a.log.Reset()
		}
	})
}

func TestDeadline_FullDisk(t *testing.T) {
	inArena(t, func(a *arena) {
		disk := faulty.NewMemory()
		a.options.Engine = disk
		a.start()
		a.move()
		a.wait(2)
		heal := disk.Inject(faulty.RejectAllSteps(engine.ErrDiskFull))
		_, err := a.duels.Append(a.Context(), "a", turned{})
		require.ErrorIs(a, err, savepoint.ErrDiskFull)
		a.wait(20)
		heal()
		a.wait(20)
		d := a.deadline("2")
		assert.InDelta(a, 21*second, d.Added, float64(second))
		assert.Equal(a, a.at(8)+d.Added, d.Due)
		assert.Equal(a, []outage{{2, a.at(2), a.at(2) + d.Added, "blocked"}}, a.turns("0").Outages)
	})
}

func TestDeadline_ForgottenOutages(t *testing.T) {
	long.Sweep(t)
	inArena(t, func(a *arena) {
		a.options.Engine = faulty.NewMemory(faulty.KeepOpen())
		a.start()
		a.move()
		for range scheduler.MaxOutages + 10 {
			a.stop()
			a.wait(1)
			a.start()
			a.wait(1)
		}
		a.move()
		assert.Contains(a, a.deadline("2").Unknown, "no longer stored")
		outages := a.turns("0").Outages
		require.Len(a, outages, scheduler.MaxOutages-1)
		assert.Equal(a, second, outages[0].To-outages[0].From)
	})
}

func TestDeadline_Keep(t *testing.T) {
	type game struct{ Due time.Time }
	inArena(t, func(a *arena) {
		a.open()
		games, err := keep.Register(a.db, keep.Kind[game]{Name: "duels", Deadline: func(g *game) time.Time { return g.Due }})
		require.NoError(a, err)
		g := &game{time.Now().Add(a.turn)}
		_, err = games.Save(a.Context(), "a", g)
		require.NoError(a, err)
		go func() {
			_ = games.RunTimers(a.Context(), func(ctx context.Context, id string) error {
				g.Due = time.Time{}
				_, err := games.Save(ctx, id, g, savepoint.OriginTimeout)
				return err
			})
		}()
		a.wait(9)
		assert.Equal(a, deadline{Since: a.at(0), Due: a.at(8), Fired: a.at(8)}, a.deadline("2"))
	})
}
