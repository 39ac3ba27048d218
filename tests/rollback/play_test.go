//go:build slow

package rollback_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

// raisedAloud is the event raised with an added field.
type raisedAloud struct {
	N    int
	Said string
}

func (e raisedAloud) Apply(g *newGame, _ sp.Meta) error { g.Bids += e.N; return nil }

func TestRepeat_SameSeq(t *testing.T) {
	for _, strategy := range []sp.Strategy{sp.Hybrid, sp.EventSourced, sp.SnapshotOnly} {
		ctx, path, newer := t.Context(), filepath.Join(t.TempDir(), "games.db"), newer
		newer.Strategy = strategy
		games := open(t, path, newer)
		must(games.Migrate(ctx, back))
		first := must(games.Append(ctx, "g", bid{1}, sp.Key("k"), sp.By("ann")))
		require.NoError(t, games.DB().Close())

		games = open(t, path, newer)
		assert.Equal(t, first.Seq, must(games.Append(ctx, "g", bid{1}, sp.Key("k"), sp.By("ann"))).Seq, strategy)
		_, err := games.Append(ctx, "g", bid{1}, sp.Key("k"), sp.By("bob"))
		assert.ErrorIs(t, err, sp.ErrKeyReused, strategy)
	}
}

func TestRepeat_AddedField(t *testing.T) {
	for _, strategy := range []sp.Strategy{sp.Hybrid, sp.EventSourced} {
		ctx, path, older, newer := t.Context(), filepath.Join(t.TempDir(), "games.db"), older, newer
		older.Strategy, newer.Strategy = strategy, strategy
		newer.Events, newer.Migrations = sp.Events[newGame]{"raised": raisedAloud{}}, newer.Migrations[1:]
		games, seqs := open(t, path, newer), map[string]uint64{}
		seqs["before"] = must(games.Append(ctx, "g", raisedAloud{1, "one"}, sp.Key("before"))).Seq
		must(games.Migrate(ctx, back))
		seqs["during"] = must(games.Append(ctx, "g", raisedAloud{1, "two"}, sp.Key("during"))).Seq
		require.NoError(t, games.DB().Close())

		old := open(t, path, older)
		for key, seq := range seqs {
			head, err := old.Append(ctx, "g", raised{1}, sp.Key(key))
			require.NoError(t, err)
			assert.Equal(t, []any{true, seq}, []any{head.Repeated, head.Seq}, key)
			_, err = old.Append(ctx, "g", raised{2}, sp.Key(key))
			assert.ErrorIs(t, err, sp.ErrKeyReused)
		}
	}
}

func TestUndo(t *testing.T) {
	ctx, games := t.Context(), open(t, sp.Memory, newer)
	must(games.Append(ctx, "g", bid{1}))
	must(games.Migrate(ctx, back))
	must(games.Append(ctx, "g", bid{2}))
	must(games.Append(ctx, "g", bid{4}))
	undo, redo := sp.BeforeLast(), sp.BeforeUndo()
	var bids []int
	for _, p := range []sp.Point{undo, undo, undo, redo, redo, redo} {
		head := must(games.Update(ctx, "g", func(m *sp.Machine[newGame]) error { return m.RevertTo(p) }))
		assert.Equal(t, v1, head.Version)
		bids = append(bids, must(games.Load(ctx, "g")).Value.Bids)
	}
	assert.Equal(t, []int{3, 1, 0, 1, 3, 7}, bids)
}

// The older release can use the ID of a game that was deleted during the rollback.
func TestDelete(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
	games := open(t, path, newer)
	must(games.Append(ctx, "g", bid{5}))
	must(games.Migrate(ctx, back))
	must(games.Update(ctx, "g", func(m *sp.Machine[newGame]) error { return m.Delete() }))
	require.NoError(t, games.DB().Close())

	old := open(t, path, older)
	_, err := old.Load(ctx, "g")
	assert.ErrorIs(t, err, sp.ErrDeleted)
	_, err = old.Append(ctx, "g", raised{1})
	require.NoError(t, err)
	assert.Equal(t, 1, must(old.Load(ctx, "g")).Value.Raises)
}

type (
	table  struct{ host *player }
	player struct {
		score int
		ready bool
		conn  chan string
	}
)

// openTables returns a store of package keep whose migrations create new players.
func openTables(t *testing.T) *keep.Store[table] {
	return registerTables(open(t, sp.Memory, tallies).DB())
}

func registerTables(db *sp.DB) *keep.Store[table] {
	convert := func(t *table) (*table, error) { return &table{&player{score: t.host.score}}, nil }
	return must(keep.Register(db, keep.Kind[table]{
		Name: "table", Version: v2, Migrations: []keep.Migration{{From: v1, To: v2, Up: convert, Down: convert}},
	}))
}

func TestKeep_ReloadKeepsConnections(t *testing.T) {
	ctx, tables, game := t.Context(), openTables(t), &table{&player{score: 1}}
	reload := func(when string) {
		game.host.conn = make(chan string)
		want := *game.host
		for range 2 {
			game.host.score = -1
			must(tables.Reload(ctx, "t", game))
			assert.Equal(t, want, *game.host, when)
		}
	}
	must(tables.Save(ctx, "t", game))
	must(tables.Machines().Migrate(ctx, back))
	reload("after Migrate")
	game.host.score++
	must(tables.Save(ctx, "t", game))
	reload("after Save")
	game = must(tables.Load(ctx, "t")).Value
	reload("after Load")
}

func TestKeep_GoDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, disk, game := t.Context(), faulty.New(), &table{&player{ready: true}}
		db := must(sp.Open("faulty", &sp.Options{Engine: disk}))
		defer db.Close()
		tables := registerTables(db)
		must(tables.Machines().Migrate(ctx, back))
		must(tables.Save(ctx, "t", game))
		gate, acks := make(chan struct{}), make(chan *sp.Ack, 3)
		disk.Inject(faulty.Gate(gate))
		go func() {
			for range cap(acks) {
				game.host.score++
				acks <- tables.Go(ctx, "t", game)
			}
		}()
		synctest.Wait()
		assert.Len(t, acks, cap(acks))
		close(gate)
		for range cap(acks) {
			assert.NoError(t, (<-acks).Err())
		}
	})
}

// A stored save would use up the player's next undo.
func TestKeep_UnchangedSave(t *testing.T) {
	ctx, tables, game := t.Context(), openTables(t), &table{&player{score: 1}}
	must(tables.Save(ctx, "t", game))
	must(tables.Machines().Migrate(ctx, back))
	game.host.score++
	head := must(tables.Save(ctx, "t", game))
	assert.Equal(t, head.Seq, must(tables.Save(ctx, "t", game)).Seq)
	must(tables.Revert(ctx, "t", game, sp.BeforeLast()))
	assert.Equal(t, 1, game.host.score)

	must(tables.Machines().Migrate(ctx, sp.MigrateOptions{}))
	head = must(tables.Load(ctx, "t")).Head
	assert.Equal(t, head.Seq, must(tables.Save(ctx, "t", game)).Seq, "after the rollback was canceled")
}

func TestKeep_ReloadAfterMarkOrCancel(t *testing.T) {
	ctx, tables, game := t.Context(), openTables(t), &table{host: &player{score: 1, conn: make(chan string)}}
	want := *game.host
	reload := func(when string) {
		game.host.score, game.host.conn = -1, want.conn
		must(tables.Reload(ctx, "t", game))
		assert.Equal(t, want, *game.host, when)
	}
	must(tables.Save(ctx, "t", game))
	must(tables.Machines().Migrate(ctx, back))
	must(tables.Machines().Mark(ctx, "t", 1, errors.New("suspect")))
	reload("after Mark")
	must(tables.Machines().Migrate(ctx, sp.MigrateOptions{}))
	reload("after the rollback was canceled")
}

// The second save stores nothing, because Down has already dropped what it takes back.
func TestKeep_ReloadAfterASaveThatEqualsDown(t *testing.T) {
	ctx, tables, game := t.Context(), openTables(t), &table{host: &player{score: 1, conn: make(chan string)}}
	must(tables.Save(ctx, "t", game))
	must(tables.Machines().Migrate(ctx, back))
	for _, game.host.ready = range []bool{true, false} {
		must(tables.Save(ctx, "t", game))
	}
	want := *game.host
	for range 2 {
		game.host.score = -1
		must(tables.Reload(ctx, "t", game))
		assert.Equal(t, want, *game.host)
	}
	game.host.ready = true
	must(tables.Save(ctx, "t", game))
	must(tables.Reload(ctx, "t", game))
	assert.True(t, game.host.ready, "after a later save")
}

// Reload must preserve the players even if the log no longer has the save before the conversions.
func TestKeep_ReloadWithoutTheSavedRecord(t *testing.T) {
	cancel := sp.MigrateOptions{}
	for name, steps := range map[string][]any{
		"rollback":            {back},
		"canceled":            {back, cancel},
		"canceled twice":      {back, cancel, back, cancel},
		"canceled TakeBack":   {back, cancel, takeBack, cancel},
		"played":              {back, "move", "move"},
		"played and canceled": {back, "move", cancel},
		"unchanged save":      {back, "save", cancel},
		"dropped value":       {back, "toggle", "toggle", "toggle"},
	} {
		for _, log := range []string{"complete", "compacted", "none"} {
			for _, ready := range []bool{false, true} { // Down drops it.
				t.Run(fmt.Sprint(name, "/", log, "/", ready), func(t *testing.T) {
					long.OneIn(t, 4)
					synctest.Test(t, func(t *testing.T) {
						ctx, o := t.Context(), &sp.Options{Logger: slog.New(slog.DiscardHandler)}
						if log == "none" {
							o.Strategy = sp.SnapshotOnly
						}
						db := must(sp.Open(sp.Memory, o))
						defer db.Close()
						host := &player{score: 1, ready: ready, conn: make(chan string)}
						tables, game := registerTables(db), &table{host}
						must(tables.Save(ctx, "t", game))
						for _, step := range steps {
							time.Sleep(time.Second)
							if o, ok := step.(sp.MigrateOptions); ok {
								require.Empty(t, must(tables.Machines().Migrate(ctx, o)).Failed)
								continue
							}
							switch step {
							case "move":
								host.score++
							case "toggle":
								host.ready = !host.ready
							}
							must(tables.Save(ctx, "t", game))
						}
						if log == "compacted" {
							must(tables.Machines().Compact(ctx, "t", sp.Latest()))
						}
						want := *host
						for range 2 {
							host.score, host.ready = -1, !want.ready
							must(tables.Reload(ctx, "t", game))
							require.Same(t, host, game.host)
							require.Equal(t, want, *host)
						}
						host.score = 9
						must(tables.Save(ctx, "t", game))
						assert.Equal(t, 9, must(tables.Load(ctx, "t")).Value.host.score)
					})
				})
			}
		}
	}
}

// The second of two queued saves is rejected, so Reload returns to the first.
func TestKeep_ReloadAfterQueuedSaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, disk, host := t.Context(), faulty.New(), &player{conn: make(chan string)}
		db := must(sp.Open("faulty", &sp.Options{Engine: disk}))
		defer db.Close()
		tables, game := registerTables(db), &table{host}
		must(tables.Save(ctx, "t", game))
		must(tables.Machines().Migrate(ctx, back))
		heal := disk.Inject(faulty.SlowCommits(time.Second))
		host.score = 1
		first := tables.Go(ctx, "t", game)
		synctest.Wait()
		heal()
		heal = disk.Inject(faulty.RejectAllSteps(faulty.ErrDisk))
		host.score = 2
		require.Error(t, tables.Go(ctx, "t", game).Err())
		require.NoError(t, first.Err())
		heal()
		must(tables.Machines().Compact(ctx, "t", sp.Latest()))
		must(tables.Reload(ctx, "t", game))
		require.Same(t, host, game.host)
		assert.Equal(t, 1, host.score)
	})
}

// Someone else removes a value that Down drops too, so the stored game looks like the room's last
// save after a rollback.
func TestKeep_ReloadDoesNotUndoAChange(t *testing.T) {
	for name, change := range map[string]func(context.Context, *keep.Store[table]){
		"Save": func(ctx context.Context, tables *keep.Store[table]) {
			other := must(tables.Load(ctx, "t")).Value
			other.host.ready = false
			must(tables.Save(ctx, "t", other))
		},
		"Redact": func(ctx context.Context, tables *keep.Store[table]) {
			require.NoError(t, tables.Redact(ctx, "t", func(t *table, _ *sp.Meta) error {
				t.host.ready = false
				return nil
			}))
		},
	} {
		for _, order := range []string{
			"change back", "compact change", "compact change back", "change back compact", "back compact change",
			"back reload change", "back reload compact change", "back reload compact change cancel",
		} {
			if name == "Save" && strings.HasPrefix(order, "back") {
				continue // The other copy would not have the value.
			}
			t.Run(name+"/"+order, func(t *testing.T) {
				ctx, tables, game := t.Context(), openTables(t), &table{&player{ready: true}}
				must(tables.Save(ctx, "t", game))
				steps := map[string]func(){
					"change":  func() { change(ctx, tables) },
					"back":    func() { must(tables.Machines().Migrate(ctx, back)) },
					"cancel":  func() { must(tables.Machines().Migrate(ctx, sp.MigrateOptions{})) },
					"compact": func() { must(tables.Machines().Compact(ctx, "t", sp.Latest())) },
					"reload":  func() { must(tables.Reload(ctx, "t", game)) },
				}
				for step := range strings.FieldsSeq(order) {
					steps[step]()
				}
				_, err := tables.Save(ctx, "t", game)
				require.ErrorIs(t, err, keep.ErrStale)
				steps["reload"]()
				assert.False(t, game.host.ready)
			})
		}
	}
}

// A major version that only renames an event has no Down that could remove an added field. Nor
// does the Down of a later version remove it.
func TestAddedField_WithoutStateMigration(t *testing.T) {
	second := sp.Kind[notedGame]{Name: "dice", Version: v2, Events: sp.Events[notedGame]{"bid": noted{}}, Unrecorded: true, Migrations: newer.Migrations[:1:1]}
	third, same := second, func(d sp.Doc) (sp.Doc, error) { return d, nil }
	third.Version = sp.V(3, 0, 0)
	third.Migrations = append(third.Migrations, sp.Migration{From: v2, To: third.Version, Up: same, Down: same})
	for _, releases := range [][]sp.Kind[notedGame]{{second}, {second, third}} {
		ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
		old := open(t, path, older)
		must(old.Append(ctx, "g", raised{1}))
		require.NoError(t, old.DB().Close())
		for i, release := range releases {
			games := open(t, path, release)
			must(games.Append(ctx, "g", noted{1}))
			if i == len(releases)-1 {
				must(games.Migrate(ctx, backWithLoss))
				must(games.Append(ctx, "during", noted{1}))
			}
			require.NoError(t, games.DB().Close())
		}

		old = open(t, path, older)
		for id, want := range map[string]int{"g": 1 + len(releases), "during": 1} {
			got, err := old.Load(ctx, id)
			require.NoError(t, err, "after %d releases", len(releases))
			assert.Equal(t, want, got.Value.Raises, id)
		}
	}
}

// The database has never seen the minor version that added the field, so it cannot tell that field
// from one of the new major version. A Down has to tell.
func TestAddedField_OfASkippedVersion(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
	skipped := sp.Kind[notedGame]{Name: "dice", Version: sp.V(1, 1, 0), Events: sp.Events[notedGame]{newer.Migrations[0].Event: noted{}}, Unrecorded: true}
	rename := newer.Migrations[0]
	rename.From = skipped.Version
	old := open(t, path, older)
	must(old.Append(ctx, "g", raised{1}))
	require.NoError(t, old.DB().Close())

	k := sp.Kind[notedGame]{Name: "dice", Version: v2, Events: sp.Events[notedGame]{"bid": noted{}}, Unrecorded: true, Migrations: []sp.Migration{rename}}
	games := open(t, path, k)
	must(games.Append(ctx, "g", noted{1}))
	_, err := games.Migrate(ctx, sp.MigrateOptions{To: skipped.Version})
	require.ErrorContains(t, err, "would lose the values of Note")
	require.NoError(t, games.DB().Close())

	same := unchangedFrom(skipped.Version)
	same.To = v2
	k.Migrations = append(k.Migrations, same)
	games = open(t, path, k)
	must(games.Migrate(ctx, sp.MigrateOptions{To: skipped.Version}))
	require.NoError(t, games.DB().Close())

	assert.Equal(t, notedGame{Raises: 2, Note: "new"}, must(open(t, path, skipped).Load(ctx, "g")).Value)
}

// A game of version 1 is played during a rollback from version 3 to 2. Its state in version 1 must
// survive a compaction, as it does for any other migrated game.
func TestPlay_KeepsAStillOlderState(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
	first := older
	first.Strategy = sp.EventSourced // Close stores no snapshot.
	old := open(t, path, first)
	must(old.Append(ctx, "g", raised{7}))
	require.NoError(t, old.DB().Close())

	third, same := newer, func(d sp.Doc) (sp.Doc, error) { return d, nil }
	third.Version = sp.V(3, 0, 0)
	third.Migrations = append(third.Migrations[:2:2], sp.Migration{From: v2, To: third.Version, Up: same, Down: same})
	require.NoError(t, open(t, path, newer).DB().Close())
	games := open(t, path, third)
	must(games.Migrate(ctx, sp.MigrateOptions{To: v2}))
	must(games.Append(ctx, "g", bid{1}))
	require.NoError(t, games.DB().Close())

	games = open(t, path, newer)
	head := must(games.Append(ctx, "g", bid{1}))
	must(games.Compact(ctx, "g", sp.AtSeq(head.Seq)))
	must(games.Migrate(ctx, sp.MigrateOptions{To: v1, Restore: true, TakeBack: true}))
	require.NoError(t, games.DB().Close())
	assert.Equal(t, 7, must(open(t, path, older).Load(ctx, "g")).Value.Raises)
}

// No state of the older version follows a deletion, so the one before it must survive a compaction.
func TestPlay_KeepsTheStateBeforeADeletion(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
	first, second := older, newer
	first.Strategy, second.Strategy = sp.EventSourced, sp.EventSourced
	old := open(t, path, first)
	must(old.Append(ctx, "g", raised{7}))
	require.NoError(t, old.DB().Close())

	games := open(t, path, second)
	must(games.Migrate(ctx, back))
	must(games.Delete(ctx, "g"))
	require.NoError(t, games.DB().Close())

	games = open(t, path, second)
	head := must(games.Append(ctx, "g", bid{1}))
	must(games.Compact(ctx, "g", sp.AtSeq(head.Seq)))
	must(games.Migrate(ctx, sp.MigrateOptions{To: v1, Restore: true, TakeBack: true}))
	require.NoError(t, games.DB().Close())
	assert.Equal(t, 7, must(open(t, path, first).Load(ctx, "g")).Value.Raises)
}
