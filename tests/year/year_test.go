package year_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

const (
	day          = 24 * time.Hour
	archiveAfter = 7 * day   // for matches, which all finish
	maxAge       = 150 * day // for chats, which are abandoned
	idleTimer    = 2 * day   // ends an abandoned match
)

// A game is what the test remembers of a match or a chat until its records are gone.
type game struct {
	id      string
	records int
	ended   time.Duration // the server's uptime at the last record
	major   uint16        // the version that wrote that record
}

// A server is a database file and the process that currently runs on it.
type server struct {
	t     *testing.T
	rand  *rand.Rand
	path  string
	opt   savepoint.Options
	log   bytes.Buffer
	major uint16
	minor uint16

	db             *savepoint.DB
	matches, chats *savepoint.Store[tally.State]
	stopTimers     func()

	uptime   time.Duration // in total
	started  int           // matches
	finished []game        // matches that still have records, oldest first
	silent   []game        // the same for chats
	removed  map[string]int
}

// kind returns the kind with a name in the server's current release.
func (v *server) kind(name string, p savepoint.RetentionPolicy) savepoint.Kind[tally.State] {
	k := tally.Kind(name, savepoint.Hybrid, savepoint.SnapshotPolicy{})
	k.Version, k.Migrations = savepoint.V(v.major, v.minor, 0), dbtest.UnchangedUpTo(v.major)
	for i := range k.Migrations {
		k.Migrations[i].From.Minor = 1
	}
	k.Retention, k.Final = p, []string{"end"}
	return k
}

func (v *server) start() {
	t, matches := v.t, v.kind("match", savepoint.RetentionPolicy{ArchiveAfter: archiveAfter})
	matches.Timer = func(s *savepoint.State[tally.State]) (time.Time, savepoint.Event[tally.State]) {
		return s.Updated.Add(idleTimer), &tally.Turned{To: "end"}
	}
	registered := dbtest.Succeeds[*savepoint.Store[tally.State]](t)
	v.db = dbtest.Succeeds[*savepoint.DB](t)(savepoint.Open(v.path, &v.opt))
	v.matches = registered(savepoint.Register(v.db, matches))
	v.chats = registered(savepoint.Register(v.db, v.kind("chat", savepoint.RetentionPolicy{MaxAge: maxAge})))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		assert.ErrorIs(t, v.matches.RunTimers(ctx), context.Canceled)
	}()
	v.stopTimers = func() { cancel(); <-done }
}

func (v *server) stop() {
	v.stopTimers()
	assert.Zero(v.t, v.db.Stats().Retention.Failed)
	assert.Empty(v.t, v.db.Quarantined())
	require.NoError(v.t, v.db.Close())
}

// restart stops the server for up to a day. Every third start is that of a new release, of which
// every second needs a migration. The operator runs it for some of them.
func (v *server) restart(n int) {
	v.stop()
	time.Sleep(time.Duration(v.rand.Int64N(int64(day))))
	switch n % 6 {
	case 2:
		v.minor = 1
	case 5:
		v.major, v.minor = v.major+1, 0
	}
	v.start()
	if n%12 == 11 {
		rep, err := v.matches.Migrate(v.t.Context(), savepoint.MigrateOptions{})
		require.NoError(v.t, err)
		require.Empty(v.t, rep.Failed)
	}
}

// play runs the server for one interval between retention passes. It plays n matches, and leaves
// about one in ten to its timer.
func (v *server) play(n int) {
	for range n {
		v.started++
		g := game{id: fmt.Sprintf("%08x-%d", v.rand.Uint32(), v.started), ended: v.uptime, major: v.major}
		tally.Add(v.t, v.matches, g.id, 1+v.rand.IntN(3))
		if v.rand.IntN(10) == 0 {
			continue
		}
		dbtest.AppendAll(v.t, v.matches, g.id, &tally.Turned{To: "end"})
		g.records = int(dbtest.Load(v.t, v.matches, g.id).Seq)
		v.finished = append(v.finished, g)
	}
	if v.uptime%day == 0 {
		g := game{id: fmt.Sprint(int(v.uptime / day)), records: 3, ended: v.uptime, major: v.major}
		tally.Add(v.t, v.chats, g.id, g.records)
		v.silent = append(v.silent, g)
	}
	time.Sleep(v.opt.RetainEvery)
	v.uptime += v.opt.RetainEvery
}

// check checks that the games that are nearly as old as the limit have all their records, and that
// those well beyond it have none. It returns the games that it has to check again.
func (v *server) check(s *savepoint.Store[tally.State], games []game, limit time.Duration, what string) []game {
	t, left := v.t, games[:0]
	for _, g := range games {
		late := 2*v.opt.RetainEvery + limit/100
		if g.major < v.major { // It waits a day for a rollback, and one pass for its migration.
			late += day + v.opt.RetainEvery
		}
		switch age := v.uptime - g.ended; {
		case age > limit+late:
			require.Zero(t, dbtest.CountRecords(t, s, g.id), "%s %+v after %v", what, g, age)
			v.removed[what]++
			continue
		case age < limit && age >= limit-day:
			require.GreaterOrEqual(t, dbtest.CountRecords(t, s, g.id), g.records, "%s %+v after %v", what, g, age)
		}
		left = append(left, g)
	}
	return left
}

// run runs the server for some days, and checks retention after each.
func (v *server) run(days, matches int) {
	for range days {
		for range day / v.opt.RetainEvery {
			v.play(matches)
		}
		lobby := dbtest.ListIDs(v.t, v.matches, savepoint.ListOptions{Phase: "any"})
		require.LessOrEqual(v.t, len(lobby), matches*int(1+idleTimer/v.opt.RetainEvery), "timers end the abandoned matches")
		v.finished = v.check(v.matches, v.finished, archiveAfter, "match")
		v.silent = v.check(v.chats, v.silent, maxAge, "chat")
	}
}

// usage is what the process holds on to after a number of matches.
type usage struct{ matches, heap, goroutines int }

func (v *server) usage() usage {
	synctest.Wait()
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // The first one only moves the contents of each sync.Pool.
	runtime.ReadMemStats(&m)
	return usage{v.started, int(m.HeapAlloc), runtime.NumGoroutine()}
}

// TestYear restarts the server every few days for 200 days, and then leaves it running.
func TestYear(t *testing.T) {
	long.Sweep(t) // A shorter run would not reach the retention limits.
	for seed := range long.Seeds(t, 1) {
		ctx := long.Context(t) // It has a goroutine, which must count as idle.
		idle := runtime.NumGoroutine()
		synctest.Test(t, func(t *testing.T) {
			v := &server{t: t, rand: rand.New(rand.NewPCG(seed, 0)), path: dbtest.NewPath(t), major: 1, removed: map[string]int{}}
			v.opt = savepoint.Options{
				Archive:     archive.Dir(t.TempDir()),
				RetainEvery: 12 * time.Hour,
				Logger:      slog.New(slog.NewTextHandler(&v.log, &slog.HandlerOptions{Level: slog.LevelWarn})),
			}
			if long.Quick() { // A year of their timers and passes takes more than a minute.
				v.opt.Journal, v.opt.NoVerify, v.opt.ScrubEvery = -1, true, -1
			}
			matches := long.N(t, 1, 20)
			v.start()
			stop := sync.OnceFunc(v.stop)
			defer stop()
			for n := 0; v.uptime < 200*day; n++ {
				v.run(1+v.rand.IntN(14), matches)
				v.restart(n)
			}
			var samples []usage
			for v.uptime < 365*day {
				v.run(10, 3*matches)
				samples = append(samples, v.usage())
			}
			assert.Greater(t, v.removed["match"], v.started*3/4)
			assert.Greater(t, v.removed["chat"], 200)

			// The slack is for what depends on the file rather than on the number of games, such as
			// compression dictionaries and the list of free pages.
			from, to := samples[len(samples)*5/8], samples[len(samples)-1]
			assert.Less(t, to.heap-from.heap, 40<<10+16*(to.matches-from.matches), "%+v", samples)
			assert.LessOrEqual(t, to.goroutines, samples[0].goroutines, "%+v", samples)
			stop()
			synctest.Wait()
			assert.Empty(t, v.log.String())
		})
		// The count can still include a goroutine that has just ended, or one that runs a cleanup.
		for runtime.NumGoroutine() > idle && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
		assert.LessOrEqual(t, runtime.NumGoroutine(), idle, "goroutines after Close")
	}
}
