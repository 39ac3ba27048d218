package rollback_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/project"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

var (
	back         = sp.MigrateOptions{To: v1}
	backWithLoss = sp.MigrateOptions{To: v1, AcceptLoss: true}
	takeBack     = sp.MigrateOptions{To: v1, Restore: true, TakeBack: true}
)

func open[S any](t *testing.T, path string, k sp.Kind[S]) *sp.Store[S] {
	long.SkipOnWindows(t, "the admin socket")
	db := must(sp.Open(path, &sp.Options{Admin: true, Logger: slog.New(slog.DiscardHandler)}))
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	s, err := sp.Register(dbtest.AcceptRules(db), k)
	require.NoError(t, err)
	return s
}

// tallied runs the projection until it has caught up, and returns the number of moves that it has
// counted, except for the one that tallied makes.
func tallied(t *testing.T, games *sp.Store[oldGame]) int {
	last := must(games.Append(t.Context(), "last", raised{1}))
	s, stopped := must(sp.Register(games.DB(), tallies)), make(chan error, 1)
	go func() { stopped <- count(t.Context(), s) }()
	for {
		if got, err := s.Load(t.Context(), "all"); err == nil && got.Value.Pos >= last.Pos {
			return got.Value.Moves - 1
		}
		select {
		case err := <-stopped:
			t.Fatal(err)
		case <-time.After(time.Millisecond):
		}
	}
}

func TestMoves(t *testing.T) {
	for _, strategy := range []sp.Strategy{sp.Hybrid, sp.EventSourced, sp.SnapshotOnly, sp.Versioned} {
		t.Run(strategy.String(), func(t *testing.T) {
			ctx, path, older, newer := t.Context(), filepath.Join(t.TempDir(), "games.db"), older, newer
			older.Strategy, newer.Strategy = strategy, strategy
			newer.Snapshot.Keep = 2
			games := open(t, path, newer)
			games.Go(ctx, "queued", bid{1})
			must(games.Migrate(ctx, back))

			var head sp.Head
			for range 8 {
				head = must(games.Append(ctx, "g", bid{1}, sp.IfSeq(head.Seq)))
			}
			_, err := games.Append(ctx, "g", bid{tooHigh})
			require.ErrorAs(t, err, new(*sp.MigrationError))
			must(games.Append(ctx, "g", bid{1}, sp.Key("k")))
			assert.True(t, must(games.Append(ctx, "g", bid{1}, sp.Key("k"))).Repeated)
			snapshots := 0
			for range games.Snapshots(ctx, "g", sp.SnapshotRange{}) {
				snapshots++
			}
			assert.LessOrEqual(t, snapshots, 3)
			must(games.Update(ctx, "updated", func(m *sp.Machine[newGame]) error { return m.Append(bid{1}) }, sp.Key("k")))
			games.Go(ctx, "late", bid{1})
			require.NoError(t, games.DB().Close())

			old := open(t, path, older)
			_, err = old.Append(ctx, "g", raised{1}, sp.Key("k"))
			assert.ErrorIs(t, err, sp.ErrKeyReused)
			assert.ErrorContains(t, err, "rolled back")
			assert.True(t, must(old.Update(ctx, "updated", func(m *sp.Machine[oldGame]) error { return m.Append(raised{1}) }, sp.Key("k"))).Repeated)
			for id, want := range map[string]int{"queued": 1, "g": 9, "updated": 1, "late": 1} {
				assert.Equal(t, want, must(old.Load(ctx, id)).Value.Raises, id)
			}
		})
	}
}

func TestRestore_RejectsMoves(t *testing.T) {
	ctx, games := t.Context(), open(t, sp.Memory, newer)
	must(games.Migrate(ctx, sp.MigrateOptions{To: v1, Restore: true}))
	_, err := games.Append(ctx, "g", bid{1})
	assert.ErrorIs(t, err, sp.ErrUnavailable)
	must(games.Migrate(ctx, sp.MigrateOptions{}))
	assert.Equal(t, v2, must(games.Append(ctx, "g", bid{1})).Version)
}

// Without games of the newer version, a rollback needs no Down. A move can then only wait.
func TestMissingDown_MovesCanBeRepeated(t *testing.T) {
	oneWay := newer
	oneWay.Migrations = []sp.Migration{newer.Migrations[0], {From: v1, To: v2, Up: newer.Migrations[1].Up}}
	games := open(t, sp.Memory, oneWay)
	must(games.Migrate(t.Context(), back))
	_, err := games.Append(t.Context(), "g", bid{1})
	assert.ErrorIs(t, err, sp.ErrUnavailable)
}

// Only the older release knows which fields it can load, so Migrate warns, and the rehearsal fails.
func TestDown_LeavesANewField(t *testing.T) {
	ctx, path, forgetful := t.Context(), filepath.Join(t.TempDir(), "games.db"), newer
	forgetful.Migrations = []sp.Migration{newer.Migrations[0], {From: v1, To: v2,
		Up:   func(d sp.Doc) (sp.Doc, error) { return sp.Doc{"Bids": d["Raises"]}, nil },
		Down: func(d sp.Doc) (sp.Doc, error) { d["Raises"] = d["Bids"]; return d, nil }}}
	old := open(t, path, older)
	must(old.Append(ctx, "g", raised{1}))
	require.NoError(t, old.DB().Close())
	var logged strings.Builder
	games := must(sp.Register(must(sp.Open(path, &sp.Options{Logger: slog.New(slog.NewTextHandler(&logged, nil))})), forgetful))
	must(games.Append(ctx, "g", bid{1}))

	must(games.Migrate(ctx, sp.MigrateOptions{To: v1, DryRun: true}))
	must(games.Migrate(ctx, back))
	require.NoError(t, games.DB().Close())

	assert.Equal(t, 2, strings.Count(logged.String(), "id=g field=Bids"), "one warning for each call")
	err := open(t, path, older).DB().Rehearse(ctx)
	assert.ErrorContains(t, err, `"g"`)
}

func TestRegister_NamesTheCommand(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	games := open(t, path, newer)
	must(games.Append(t.Context(), "g", bid{1}))
	require.NoError(t, games.DB().Close())
	_, err := sp.Register(open(t, path, tallies).DB(), older)
	assert.ErrorIs(t, err, sp.ErrNewer)
	assert.ErrorContains(t, err, `run "rollback <file.db>" with this binary`)
	assert.ErrorContains(t, err, "Store.Migrate with To 1.0.0")
}

func TestRegister_SaysToKeepTheSetting(t *testing.T) {
	for _, version := range []sp.Version{v1, sp.V(1, 1, 0)} {
		path := filepath.Join(t.TempDir(), "games.db")
		old := open(t, path, older)
		must(old.Append(t.Context(), "g", raised{1}))
		require.NoError(t, old.DB().Close())
		games := open(t, path, sp.Kind[notedGame]{Name: "dice", Version: version, Events: sp.Events[notedGame]{"raised": noted{}},
			Unrecorded: true, Phase: func(*notedGame) string { return "raising" }})
		must(games.Append(t.Context(), "g", noted{1}))
		require.NoError(t, games.DB().Close())
		_, err := sp.Register(open(t, path, tallies).DB(), older)
		assert.Regexp(t, "SAVEPOINT_ACCEPT_LOSS_OF='dice:Note'.* set for every start of this release", err, version)
	}
}

// A projection that was not running reports the records of the newer version, and continues.
func TestProjection_NotRunning(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
	old := open(t, path, older)
	require.Zero(t, tallied(t, old))
	require.NoError(t, old.DB().Close())

	games := open(t, path, newer)
	must(games.Append(ctx, "g", bid{1}))
	assert.Equal(t, []string{"tally"}, must(games.Migrate(ctx, back)).Behind)
	require.NoError(t, games.DB().Close())

	old = open(t, path, older)
	assert.Equal(t, 1, tallied(t, old))
	assert.EqualValues(t, 1, old.DB().Stats().Feeds["tally"].Losses)
}

// A canceled projection reads the last moves and its own writes, whether or not the application
// waits for it before it closes the database.
func TestProjection_ReadsTheLastMoves(t *testing.T) {
	for _, waits := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			games, stopped := open(t, sp.Memory, newer), make(chan struct{})
			ctx, cancel := context.WithCancel(t.Context())
			var seen []string
			go func() {
				defer close(stopped)
				assert.ErrorIs(t, project.Run(ctx, games.DB(), "rematch", func(ctx context.Context, records []sp.AnyRecord) (err error) {
					time.Sleep(100 * time.Millisecond)
					if r := records[0]; r.Name == "bid" {
						if seen = append(seen, r.ID); r.ID == "g" {
							_, err = games.Append(ctx, "rematch", bid{1})
						}
					}
					return err
				}, &project.Options{Batch: 1}), context.Canceled)
			}()
			synctest.Wait()
			assert.Empty(t, must(games.Migrate(ctx, back)).Behind)
			cancel()
			must(games.Append(t.Context(), "g", bid{1}))
			if waits {
				<-stopped
			}
			require.NoError(t, games.DB().Close())
			<-stopped
			assert.Equal(t, []string{"g", "rematch"}, seen)
		})
	}
}

func TestProjection_Stuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, games := t.Context(), open(t, sp.Memory, newer)
		go project.Run(ctx, games.DB(), "stuck", func(context.Context, []sp.AnyRecord) error { return sp.ErrUnavailable }, nil)
		must(games.Append(ctx, "g", bid{1}))
		synctest.Wait()
		assert.Equal(t, []string{"stuck"}, must(games.Migrate(ctx, back)).Behind)
		assert.NoError(t, games.DB().Close())
	})
}
