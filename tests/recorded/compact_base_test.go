//go:build slow

package recorded_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// The migration rejects a state that the game has long left, so no load or rehearsal has met it.
func TestCompact_BaseThatTheMigrationRejects(t *testing.T) {
	picky := func(r *release) {
		verifyMajor(r)
		r.kind.Migrations[0].Up = func(d savepoint.Doc) (savepoint.Doc, error) {
			if rolls, _ := d["Rolls"].([]any); len(rolls) == 2 {
				return nil, errors.New("unexpected state")
			}
			return d, nil
		}
	}
	s := newStudio(t).deploy(0).join().roll(6).deploy(0, picky).requireReplay(5)
	_, err := s.Compact(t.Context(), "g", savepoint.AtSeq(4))
	t.Log("Compact:", err)
	st, err := s.deploy(0, picky).Load(t.Context(), "g")
	require.NoError(t, err)
	require.Equal(t, s.seen[8], st.Value)
	s.requireReplay(5)
}

// A suit is stored by its name, and a release rejects the names that it does not know.
type suit struct{ name string }

var knowsStars atomic.Bool

func (s suit) MarshalText() ([]byte, error) { return []byte(s.name), nil }

func (s *suit) UnmarshalText(text []byte) error {
	if s.name = string(text); s.name == "stars" && !knowsStars.Load() {
		return errors.New("unknown suit")
	}
	return nil
}

type trick struct {
	Title string
	Trump suit
}

type called struct{ Trump string }

func (e called) Apply(g *trick, _ savepoint.Meta) error {
	g.Trump = suit{e.Trump}
	return nil
}

// Version 1.1 adds a suit, which is trump for one move. Then version 1.0 runs again.
func TestCompact_BaseThatThisReleaseCannotDecode(t *testing.T) {
	t.Setenv("SAVEPOINT_ACCEPT_LOSS_OF", "trick:")
	path := dbtest.NewPath(t)
	open := func(minor uint16) *savepoint.Store[trick] {
		knowsStars.Store(minor > 0)
		return dbtest.OpenKind(t, path, newRelease(0).options, savepoint.Kind[trick]{
			Name:     "trick",
			Version:  savepoint.V(1, minor, 0),
			Recorded: true,
			Events:   savepoint.Events[trick]{"called": called{}},
			New:      func() trick { return trick{Title: "the long game of the Thursday club, table four"} },
		})
	}
	play := func(minor uint16, trumps ...string) {
		games := open(minor)
		for _, trump := range trumps {
			dbtest.Must(t)(games.Append(t.Context(), "g", called{trump}))
		}
		require.NoError(t, games.DB().Close())
	}
	play(0, "hearts")
	play(1, "stars", "clubs")
	play(0, "spades")

	games := open(0)
	_, err := games.Compact(t.Context(), "g", savepoint.AtSeq(2))
	t.Log("Compact:", err)
	require.NoError(t, games.DB().Close())
	st, err := open(0).Load(t.Context(), "g")
	require.NoError(t, err)
	require.Equal(t, "spades", st.Value.Trump.name)
}

func TestCompact_CostWithFewSnapshots(t *testing.T) {
	read := func(moves int) int64 {
		e := faulty.New(faulty.KeepOpen())
		few := func(r *release) { r.kind.Snapshot.Keep = 3 }
		s := newStudio(t).deploy(0, onEngine(e), few).join().roll(moves)
		var records atomic.Int64
		e.Inject(eachItem(func(it *engine.Item) {
			if it.Part != engine.PartSnapshot {
				records.Add(1)
			}
		}))
		dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(15)))
		defer s.stop()
		return records.Load()
	}
	require.LessOrEqual(t, read(1000), read(100))
}

// Each record of a history with an undo, a save, a migration and a rollback becomes the base.
func TestCompact_FullStateAsBase(t *testing.T) {
	for _, by := range []string{"older", "newer"} {
		for _, restore := range []bool{false, true} {
			if by == "older" && restore {
				continue
			}
			for to := uint64(3); to <= 13; to++ {
				t.Run(fmt.Sprint(by, " ", restore, " ", to), func(t *testing.T) {
					long.OneIn(t, 6)
					ctx := t.Context()
					dir := t.TempDir()
					few := func(r *release) {
						r.kind.Snapshot.Keep = 1
						r.options.Archive = archive.Dir(dir)
					}
					s := newStudio(t).deploy(0, few).join().roll(2)
					s.revertTo(savepoint.AtSeq(3))
					dbtest.Must(t)(s.Save(ctx, "g", s.seen[4]))
					s.roll(1).deploy(1, verifyMajor, few).roll(1)
					s.revertTo(savepoint.AtSeq(4))
					want := dbtest.Load(t, s.roll(1).Store, "g").Value
					dbtest.Must(t)(s.Migrate(ctx, savepoint.MigrateOptions{To: savepoint.V(1, 0, 0), Restore: restore, TakeBack: restore}))
					if by == "older" {
						s.deploy(0, few)
						dbtest.Must(t)(s.Mark(ctx, "g", 3, errors.New("disputed")))
					}
					if to > dbtest.Load(t, s.Store, "g").Seq {
						return
					}
					rep, err := s.Compact(ctx, "g", savepoint.AtSeq(to))
					require.NoError(t, err)
					require.Equal(t, to, rep.Base, rep.StoppedShort)
					s.requireVerified().deploy(1, verifyMajor, few)
					dbtest.Must(t)(s.Migrate(ctx, savepoint.MigrateOptions{}))
					require.Equal(t, want, dbtest.Load(t, s.Store, "g").Value)
					s.roll(1).requireReplay(to).requireVerified()
					dbtest.Must(t)(s.Unarchive(ctx, "g"))
					s.requireReplay(1).requireVerified()
				})
			}
		}
	}
}
