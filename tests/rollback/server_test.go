// Package rollback_test tests rolling back across a major version while games are being played.
package rollback_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"testing"
	"time"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/project"
)

// Version 2 renames the game's field, its event and its phase.
type (
	oldGame struct{ Raises int }
	newGame struct{ Bids int }
	raised  struct{ N int }
	bid     struct{ N int }
)

func (e raised) Apply(g *oldGame, _ sp.Meta) error { g.Raises += e.N; return nil }
func (e bid) Apply(g *newGame, _ sp.Meta) error    { g.Bids += e.N; return nil }

const tooHigh = 1 << 30 // Down fails from here on.

var (
	v1, v2 = sp.V(1, 0, 0), sp.V(2, 0, 0)

	older = sp.Kind[oldGame]{
		Name: "dice", Version: v1, Events: sp.Events[oldGame]{"raised": raised{}}, Unrecorded: true,
		Phase: func(*oldGame) string { return "raising" },
	}
	newer = sp.Kind[newGame]{
		Name: "dice", Version: v2, Events: sp.Events[newGame]{"bid": bid{}}, Unrecorded: true,
		Phase: func(*newGame) string { return "bidding" },
		Migrations: []sp.Migration{{From: v1, To: v2, Event: "raised", Rename: "bid"}, {
			From: v1, To: v2,
			Up: sp.StructMigration(func(g oldGame) (newGame, error) { return newGame{g.Raises}, nil }),
			Down: sp.StructMigration(func(g newGame) (oldGame, error) {
				if g.Bids >= tooHigh {
					return oldGame{}, errors.New("too high")
				}
				return oldGame{g.Bids}, nil
			}),
		}},
	}
	tallies = sp.Kind[tally]{Name: "tally"}
)

// A tally is the result of a projection that counts each move exactly once.
type tally struct {
	Moves int
	Pos   uint64
}

func count(ctx context.Context, s *sp.Store[tally]) error {
	return project.Run(ctx, s.DB(), "tally", func(ctx context.Context, records []sp.AnyRecord) error {
		time.Sleep(10 * time.Millisecond) // The projection is always behind.
		_, err := s.Update(ctx, "all", func(m *sp.Machine[tally]) error {
			t := *m.State()
			for _, r := range records {
				if r.Pos > t.Pos && (r.Name == "bid" || r.Name == "raised") {
					t = tally{t.Moves + 1, r.Pos}
				}
			}
			return m.Save(t)
		})
		return err
	}, &project.Options{Kinds: []string{"dice"}})
}

const releaseVariable = "ROLLBACK_TEST_RELEASE"

// TestMain runs a server in the working directory if releaseVariable is set.
func TestMain(m *testing.M) {
	var err error
	switch release := os.Getenv(releaseVariable); release {
	case "":
		long.Run(m)
	case "newer":
		err = serve(release, newer, bid{1})
	default:
		err = serve(release, older, raised{1})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func serve[S any](release string, k sp.Kind[S], move sp.Event[S]) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	k.Timer = func(s *sp.State[S]) (time.Time, sp.Event[S]) {
		if s.ID != "timed" {
			return time.Time{}, nil
		}
		return s.Updated.Add(10 * time.Millisecond), move
	}
	o := handover.Options{Path: "games.db", DB: &sp.Options{Admin: true}, Addr: "inherited", Timeout: time.Minute,
		Listen: func() (net.Listener, error) { return net.FileListener(os.NewFile(3, "listener")) }}
	return handover.Serve(ctx, o, func(db *sp.DB) (*sp.Store[S], error) {
		must(sp.Register(db, tallies))
		return sp.Register(db, k)
	}, func(ctx context.Context, games *sp.Store[S]) http.Handler {
		if release == "broken" {
			panic("this release does not start")
		}
		go count(ctx, must(sp.Register(games.DB(), tallies)))
		go games.RunTimers(ctx)
		go func() { // Like a player with a WebSocket, this moves until the database is closed.
			for err := error(nil); err == nil; time.Sleep(time.Millisecond) {
				_, err = games.Append(context.Background(), "socket", move)
			}
		}()
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if _, err := games.Append(r.Context(), r.URL.Path[1:], move); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		})
	})
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
