// Deploy is the smallest server that docs/DEPLOYING.md describes. Start it twice to see a handover.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/handover"
)

func main() {
	if len(os.Args) > 1 { // For example, "server rehearse games.db".
		cli.Main(cli.Kind(kind(nil)))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	settings, err := savepoint.FromEnv(nil) // BACKUP_URL and the other variables
	if err != nil {
		log.Fatal(err)
	}
	options := handover.Options{Path: "games.db", DB: settings, Addr: "localhost:8080"}
	if err := handover.Serve(ctx, options, register, start); err != nil {
		log.Fatal(err)
	}
}

func register(db *savepoint.DB) (*savepoint.Store[Game], error) {
	return savepoint.Register(db, kind(db))
}

func start(ctx context.Context, games *savepoint.Store[Game]) http.Handler {
	go func() {
		if err := games.RunTimers(ctx); ctx.Err() == nil {
			log.Print("the timers have stopped: ", err)
		}
	}()
	return routes(games)
}

func kind(db *savepoint.DB) savepoint.Kind[Game] {
	return savepoint.Kind[Game]{
		Name:   "game",
		Events: savepoint.Events[Game]{"passed": Passed{}},
		Timer: func(s *savepoint.State[Game]) (time.Time, savepoint.Event[Game]) {
			return s.Updated.Add(30*time.Second + db.Downtime(s.Updated)), Passed{}
		},
	}
}

// A Game counts turns.
type Game struct{ Turn int }

// Passed ends a turn.
type Passed struct{}

// Apply implements [savepoint.Event].
func (Passed) Apply(g *Game, _ savepoint.Meta) error { g.Turn++; return nil }

func routes(games *savepoint.Store[Game]) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /pass/{id}", func(w http.ResponseWriter, r *http.Request) {
		head, err := games.Append(r.Context(), r.PathValue("id"), Passed{})
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprintln(w, head.Seq)
	})
	return mux
}
