//go:build slow

package project_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/project"
	"github.com/liap-tui/savepoint/project/leaderboard"
)

// seeded returns a store with the scores 1, 2 and 3, and no database open on it.
func seeded(t *testing.T, k savepoint.Kind[Score], o savepoint.Options) *memory.Engine {
	store := memory.New()
	db := openOn(t, store, o)
	s := must(savepoint.Register(db, k))
	add(t, s, "a", 1)
	add(t, s, "b", 2)
	add(t, s, "c", 3)
	require.NoError(t, db.Close())
	return store
}

// version2 returns the score kind with a migration of events and states that calls up for 2 points.
func version2(up func(savepoint.Doc) (savepoint.Doc, error)) savepoint.Kind[Score] {
	migrate := func(d savepoint.Doc) (savepoint.Doc, error) {
		if d["Points"] == int64(2) {
			return up(d)
		}
		return d, nil
	}
	k := scoreKind()
	k.Version = savepoint.V(2, 0, 0)
	k.Migrations = []savepoint.Migration{
		{From: savepoint.V(1, 0, 0), To: k.Version, Up: migrate},
		{From: savepoint.V(1, 0, 0), To: k.Version, Event: "scored", Up: migrate},
	}
	return k
}

// expectUnreadable checks that the record at pos ends Run, and that Aside receives it. It returns
// the error. The record must be followed by a score of 3.
func expectUnreadable(t *testing.T, db *savepoint.DB, pos uint64) error {
	t.Helper()
	p := launch(t, db, project.Options{}, nil)
	pass(time.Second)
	require.Error(t, p.ended())
	assert.Equal(t, pos-1, must(db.FeedPos(t.Context(), "p")))

	p = launch(t, db, accepting, nil)
	pass(time.Second)
	assert.Equal(t, []int{3}, p.points())
	require.Len(t, p.setAside(), 1)
	assert.Equal(t, pos, p.setAside()[0].Pos)
	return p.setAside()[0].err
}

func TestRun_FailedMigration(t *testing.T) {
	for name, up := range map[string]func(savepoint.Doc) (savepoint.Doc, error){
		"error":      func(savepoint.Doc) (savepoint.Doc, error) { return nil, errScore },
		"panic":      func(savepoint.Doc) (savepoint.Doc, error) { panic("no such score") },
		"wrong type": func(savepoint.Doc) (savepoint.Doc, error) { return savepoint.Doc{"Points": "two"}, nil },
	} {
		for _, record := range []string{"event", "state"} {
			bubble(t, name+" "+record, func(t *testing.T) {
				store := memory.New()
				db := openOn(t, store, savepoint.Options{})
				s := must(savepoint.Register(db, scoreKind()))
				if add(t, s, "a", 1); record == "event" {
					add(t, s, "b", 2)
				} else {
					must(s.Save(t.Context(), "b", Score{2}))
				}
				add(t, s, "c", 3)
				require.NoError(t, db.Close())

				db = openOn(t, store, savepoint.Options{})
				must(savepoint.Register(db, version2(up)))
				assert.ErrorIs(t, expectUnreadable(t, db, 2), savepoint.ErrProgram)
				for r, err := range db.Feed(t.Context(), 1) {
					require.NoError(t, err)
					assert.IsType(t, savepoint.Doc{}, r.Event, "Feed falls back to a document")
					break
				}
			})
		}
	}
}

// During a rolling deploy, another process writes what this one cannot read.
func TestRun_RecordOfNewerProgram(t *testing.T) {
	withEvent := scoreKind()
	withEvent.Events["dealt"] = &Dealt{}
	for name, c := range map[string]struct {
		kind  savepoint.Kind[Score]
		event savepoint.Event[Score]
		want  error
	}{
		"event":   {withEvent, &Dealt{}, savepoint.ErrBadEvent},
		"version": {version2(func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }), Scored{2}, savepoint.ErrNewer},
	} {
		bubble(t, name, func(t *testing.T) {
			store, shared := memory.New(), savepoint.Options{Shared: true}
			db := openOn(t, store, shared)
			s := must(savepoint.Register(db, scoreKind()))
			add(t, s, "a", 1)
			must(must(savepoint.Register(openOn(t, store, shared), c.kind)).Append(t.Context(), "b", c.event))
			add(t, s, "c", 3)
			p := launch(t, db, accepting, nil)
			pass(time.Minute)
			require.NoError(t, p.ended())
			assert.Equal(t, []int{1}, p.points())
			assert.Empty(t, p.setAside())
			assert.Contains(t, db.Stats().Feeds["p"].Error, strings.TrimPrefix(c.want.Error(), "savepoint: "))
		})
	}
}

// faultyKeys is a key store in which reading the key of one machine can fail.
type faultyKeys struct {
	keystore.Store
	fault atomic.Pointer[error]
}

func (k *faultyKeys) Get(ctx context.Context, name string) ([]byte, error) {
	if err := k.fault.Load(); err != nil && strings.Contains(name, "secret") {
		return nil, *err
	}
	return k.Store.Get(ctx, name)
}

func TestRun_KeyStore(t *testing.T) {
	setup := func(t *testing.T, fault error) (*savepoint.DB, *faultyKeys) {
		keys, store, k := &faultyKeys{Store: keystore.Dir(t.TempDir())}, memory.New(), scoreKind()
		k.Erasable = true
		db := openOn(t, store, savepoint.Options{KeyStore: keys})
		s := must(savepoint.Register(db, k))
		add(t, s, "a", 1)
		add(t, s, "secret", 2)
		add(t, s, "c", 3)
		require.NoError(t, db.Close())
		keys.fault.Store(&fault)
		db = openOn(t, store, savepoint.Options{KeyStore: keys})
		must(savepoint.Register(db, k))
		return db, keys
	}
	bubble(t, "missing key", func(t *testing.T) {
		db, _ := setup(t, fs.ErrNotExist)
		assert.ErrorIs(t, expectUnreadable(t, db, 2), keystore.ErrNoKey)
	})
	bubble(t, "outage", func(t *testing.T) {
		db, keys := setup(t, errors.New("503 Slow Down"))
		p := launch(t, db, accepting, nil)
		pass(time.Hour)
		keys.fault.Store(nil)
		pass(2 * time.Minute)
		assert.Equal(t, []int{1, 2, 3}, p.points())
	})
}

func TestRun_WaitsForRegister(t *testing.T) {
	renamed := scoreKind()
	renamed.Name, renamed.FormerNames = "points", []string{"score"}
	for name, c := range map[string]struct {
		kind  savepoint.Kind[Score]
		kinds []string
	}{"all kinds": {scoreKind(), nil}, "renamed": {renamed, nil}, "renamed and listed": {renamed, []string{"points"}}} {
		bubble(t, name, func(t *testing.T) {
			db := openOn(t, seeded(t, scoreKind(), savepoint.Options{}), savepoint.Options{})
			var log bytes.Buffer
			p := launch(t, db, project.Options{Kinds: c.kinds, Logger: slog.New(slog.NewTextHandler(&log, nil))}, nil)
			pass(time.Second)
			must(savepoint.Register(db, gameKind))
			pass(20 * time.Second)
			assert.Empty(t, p.received())
			assert.Contains(t, db.Health().String(), "to be registered")

			must(savepoint.Register(db, c.kind))
			pass(time.Second)
			assert.Equal(t, []int{1, 2, 3}, p.points())
			assert.Empty(t, reasons(db))
			p.stop()
			assert.Contains(t, log.String(), "waiting for a kind")
		})
	}
}

func TestRun_RetiredKind(t *testing.T) {
	setup := func(t *testing.T, o project.Options) *probe {
		db := openOn(t, seeded(t, scoreKind(), savepoint.Options{}), savepoint.Options{})
		must(must(savepoint.Register(db, gameKind)).Append(t.Context(), "g", Won{"ann"}))
		p := launch(t, db, o, nil)
		pass(31 * time.Second)
		return p
	}
	bubble(t, "default", func(t *testing.T) {
		p := setup(t, project.Options{})
		assert.ErrorContains(t, p.ended(), `kind "score" is not registered: register it, or skip`)
		assert.Empty(t, p.received())
	})
	bubble(t, "Aside", func(t *testing.T) {
		p := setup(t, accepting)
		require.Len(t, p.setAside(), 3, "one wait covers all records")
		assert.Equal(t, savepoint.Doc{"Points": int64(1)}, p.setAside()[0].Event)
		assert.Len(t, p.received(), 1)
	})
	bubble(t, "Kinds", func(t *testing.T) {
		p := setup(t, project.Options{Kinds: []string{"game"}})
		assert.NoError(t, p.ended())
		assert.Len(t, p.received(), 1)
	})
	bubble(t, "typo in Kinds", func(t *testing.T) {
		assert.ErrorContains(t, setup(t, project.Options{Kinds: []string{"games"}}).ended(), `Options.Kinds lists "games"`)
	})
}

func TestRun_NoKindsReadsDocuments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openOn(t, seeded(t, scoreKind(), savepoint.Options{}), savepoint.Options{})
		var log bytes.Buffer
		p := launch(t, db, project.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}, nil)
		pass(6 * time.Second)
		require.Len(t, p.received(), 3)
		assert.Equal(t, savepoint.Doc{"Points": int64(3)}, p.received()[2].Event)
		add(t, must(savepoint.Register(db, scoreKind())), "d", 4)
		synctest.Wait()
		assert.Equal(t, []int{4}, points(p.received()[3:]))
		p.stop()
		assert.Contains(t, log.String(), "receives documents")
	})
}

func TestRun_SnapshotOnly(t *testing.T) {
	// setup registers the kind without events while the projection is running.
	setup := func(t *testing.T, o project.Options) (*savepoint.DB, *probe) {
		db, s := open(t, savepoint.Memory)
		p := launch(t, db, o, nil)
		synctest.Wait()
		k := gameKind
		k.Strategy = savepoint.SnapshotOnly
		games := must(savepoint.Register(db, k))
		for i := range 3 {
			must(games.Append(t.Context(), "g", Won{"ann"}))
			add(t, s, "m", i)
		}
		pass(time.Second)
		return db, p
	}
	bubble(t, "Aside", func(t *testing.T) {
		db, p := setup(t, accepting)
		require.Len(t, p.setAside(), 1)
		assert.Equal(t, "game", p.setAside()[0].Kind)
		assert.ErrorIs(t, p.setAside()[0].err, savepoint.ErrUnsupported)
		assert.Equal(t, upTo(3), p.points())
		assert.Empty(t, reasons(db))
	})
	bubble(t, "default", func(t *testing.T) {
		db, p := setup(t, project.Options{})
		assert.Equal(t, upTo(3), p.points())
		assert.Equal(t, []string{"projection_eventless"}, reasons(db))
	})
	bubble(t, "listed", func(t *testing.T) {
		_, p := setup(t, project.Options{Kinds: []string{"game"}})
		assert.ErrorIs(t, p.ended(), savepoint.ErrUnsupported)
	})
	bubble(t, "not listed", func(t *testing.T) {
		db, p := setup(t, project.Options{Kinds: []string{"score"}})
		assert.Equal(t, upTo(3), p.points())
		assert.Empty(t, reasons(db))
	})
}

// The application cannot change the strategy of a leaderboard's kinds, and misses nothing in them.
func TestRun_BesideLeaderboard(t *testing.T) {
	setup := func(t *testing.T, o project.Options) (*savepoint.DB, *probe) {
		db := openWith(t, savepoint.Memory, savepoint.Options{})
		k := gameKind
		k.Phase = func(g *Game) string {
			if g.Winner == "" {
				return "playing"
			}
			return "over"
		}
		k.Final = []string{"over"}
		games := must(savepoint.Register(db, k))
		winner := func(g *Game) leaderboard.Player { return leaderboard.Player{ID: g.Winner} }
		board := must(leaderboard.New(games, winner, &leaderboard.Names{Scores: "wins"}))
		p := launch(t, db, o, nil)
		must(games.Append(t.Context(), "g", Won{"ann"}))
		require.NoError(t, board.Count(t.Context(), "g"))
		pass(time.Second)
		return db, p
	}
	for name, o := range map[string]project.Options{"default": {}, "Aside": accepting} {
		bubble(t, name, func(t *testing.T) {
			var log bytes.Buffer
			o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			db, p := setup(t, o)
			assert.Len(t, p.received(), 1)
			assert.Empty(t, p.setAside())
			assert.Empty(t, reasons(db))
			p.stop()
			assert.Empty(t, log.String())
		})
	}
	bubble(t, "listed", func(t *testing.T) {
		_, p := setup(t, project.Options{Kinds: []string{"wins"}})
		assert.ErrorIs(t, p.ended(), savepoint.ErrUnsupported)
	})
}

// Kinds of packages document and keep are delivered, and their losses reported, like any other.
func TestRun_DocumentAndKeep(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.EventSourced, savepoint.Hybrid, savepoint.Versioned} {
		bubble(t, strategy.String(), func(t *testing.T) {
			ctx, db := t.Context(), openWith(t, savepoint.Memory, savepoint.Options{Strategy: strategy})
			docs, kept := must(savepoint.Register(db, document.Kind("doc"))), must(keep.Register(db, keep.Kind[Score]{Name: "kept"}))
			p := launch(t, db, accepting, nil)
			synctest.Wait()
			p.stop()
			for _, id := range []string{"stays", "goes"} {
				must(docs.Save(ctx, id, savepoint.Doc{"n": 1}))
				game := &Score{1}
				must(kept.Save(ctx, id, game))
				game.Points++
				must(kept.Save(ctx, id, game))
			}
			require.NoError(t, errors.Join(docs.Purge(ctx, "goes"), kept.Machines().Purge(ctx, "goes")))
			p = launch(t, db, accepting, nil)
			synctest.Wait()
			assert.Len(t, p.received(), 3)
			require.Len(t, p.setAside(), 2)
			assert.Equal(t, []string{"doc", "kept"}, []string{p.setAside()[0].Kind, p.setAside()[1].Kind})
		})
	}
}
