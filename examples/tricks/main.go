// Tricks is an HTTP server for a card game in which four players do not see each other's hands. A
// player who takes longer than -turn plays their lowest card. Ctrl-C or SIGTERM shuts it down
// cleanly, but you can also kill it: the next run continues all games, and the time in between does
// not count against the players. Start it with go run ./examples/tricks, and play from another
// terminal:
//
//	for p in ann bob cat dan; do curl -X POST "localhost:8080/g1/join?as=$p"; done    # the fourth one deals
//	hand=$(curl -sm1 'localhost:8080/g1?as=ann' | grep Hand); echo "$hand"           # what ann sees, with her cards
//	card=${hand#*Hand\":\[}; card=${card%%,*}                                        # the first one, or choose: card=7
//	curl -X POST "localhost:8080/g1/play?as=ann&card=$card"                          # the answer is what she sees then
//	curl 'localhost:8080/?as=ann'                                                    # the games that ann plays
//	curl -N 'localhost:8080/g1?as=ann'                                               # an event for each change, until Ctrl-C
//
// Anyone can claim to be ann. A real server would authenticate its players.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/view"
)

type Game struct { // a card is a number from 0 to 51, 13 to a suit
	Players []string // by seat
	Hands   [4][]int
	Leader  int   // the seat that leads the trick
	Trick   []int // the cards on the table, starting with the leader's
	Won     [4]int
}

func (g *Game) turn() int { return (g.Leader + len(g.Trick)) % 4 }

func (g *Game) phase() string {
	if len(g.Players) < 4 {
		return "open"
	}
	if g.Won[0]+g.Won[1]+g.Won[2]+g.Won[3] == 13 {
		return "over"
	}
	return "playing"
}

// labels lists a game under each of its players. Without the prefix an empty name would be an empty
// label, which matches every game.
func (g *Game) labels() (all []string) {
	for _, p := range g.Players {
		all = append(all, playerLabel+p)
	}
	return all
}

const playerLabel = "player:"

type Joined struct{ Player string } // the fourth one deals

func (e Joined) Check(g *Game, _ savepoint.Meta) error {
	if len(g.Players) == 4 || slices.Contains(g.Players, e.Player) || e.Player == "" {
		return errors.New("there is no seat for you")
	}
	return nil
}

func (e Joined) Apply(g *Game, m savepoint.Meta) error {
	if g.Players = append(g.Players, e.Player); len(g.Players) == 4 {
		for i, card := range m.Rand().Perm(52) {
			g.Hands[i%4] = append(g.Hands[i%4], card)
		}
	}
	return nil
}

type Played struct {
	Player string
	Card   int
}

func (e Played) Check(g *Game, _ savepoint.Meta) error {
	if g.phase() != "playing" || e.Player != g.Players[g.turn()] || !slices.Contains(g.Hands[g.turn()], e.Card) {
		return errors.New("you cannot play that card now")
	}
	return nil
}

func (e Played) Apply(g *Game, _ savepoint.Meta) error {
	g.Hands[g.turn()] = slices.DeleteFunc(g.Hands[g.turn()], func(c int) bool { return c == e.Card })
	if g.Trick = append(g.Trick, e.Card); len(g.Trick) == 4 {
		best := 0
		for i, c := range g.Trick {
			if c/13 == g.Trick[0]/13 && c > g.Trick[best] {
				best = i
			}
		}
		g.Leader, g.Trick = (g.Leader+best)%4, nil
		g.Won[g.Leader]++
	}
	return nil
}

type Table struct { // what a player sees
	Players     []string
	Hand, Trick []int
	Turn        int
	Won         [4]int
}

func see(g *Game, viewer string) Table {
	t := Table{Players: g.Players, Trick: g.Trick, Turn: g.turn(), Won: g.Won}
	if seat := slices.Index(g.Players, viewer); seat >= 0 {
		t.Hand = g.Hands[seat]
	}
	return t
}

func main() {
	file, addr := flag.String("db", "tricks.db", "the database `file`"), flag.String("http", "localhost:8080", "the `address` to serve")
	turn := flag.Duration("turn", 30*time.Second, "how long a player may think")
	flag.Parse()
	opts, err := savepoint.FromEnv(nil)
	must(err)
	l, address, err := listen(*addr) // Listen first, so that no file is created on failure.
	must(err)
	db, err := savepoint.Open(*file, opts)
	must(err)
	games, err := savepoint.Register(db, savepoint.Kind[Game]{Name: "tricks", Events: savepoint.Events[Game]{"joined": Joined{}, "played": Played{}},
		Version: savepoint.V(1, 1, 0), // 1.0 stored labels without the prefix
		Phase:   (*Game).phase, Final: []string{"over"}, FinalAsStored: true, Labels: (*Game).labels,
		TimerActor: func(g *Game) string { return g.Players[g.turn()] },
		Timer: func(s *savepoint.State[Game]) (time.Time, savepoint.Event[Game]) {
			if g := &s.Value; g.phase() == "playing" {
				return s.Updated.Add(*turn + db.Downtime(s.Updated)), Played{g.Players[g.turn()], slices.Min(g.Hands[g.turn()])}
			}
			return time.Time{}, nil
		}})
	must(err)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // A second signal kills the process.
	go func() {
		if err := games.RunTimers(ctx); ctx.Err() == nil {
			must(err)
		}
	}()
	tables := view.New(games, see)
	move := func(w http.ResponseWriter, r *http.Request, e savepoint.Event[Game]) {
		_, no := games.Append(r.Context(), r.PathValue("id"), e, savepoint.By(r.FormValue("as")))
		seen, err := tables.Load(r.Context(), r.PathValue("id"), r.FormValue("as"))
		send(w, seen.Value, cmp.Or(no, err))
	}
	http.HandleFunc("POST /{id}/join", func(w http.ResponseWriter, r *http.Request) { move(w, r, Joined{r.FormValue("as")}) })
	http.HandleFunc("POST /{id}/play", func(w http.ResponseWriter, r *http.Request) {
		card := -1 // not in any hand
		fmt.Sscan(r.FormValue("card"), &card)
		move(w, r, Played{r.FormValue("as"), card})
	})
	http.HandleFunc("GET /{id}", func(w http.ResponseWriter, r *http.Request) {
		tables.Serve(w, r, r.PathValue("id"), r.FormValue("as"))
	})
	http.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		for h := range games.List(r.Context(), savepoint.ListOptions{Label: playerLabel + r.FormValue("as")}) {
			fmt.Fprintln(w, h.ID, h.Phase)
		}
	})
	http.HandleFunc("/{prefix}/{rest...}", func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "no route for this method and path; a proxy must strip its path prefix (nginx: end proxy_pass with a slash)", http.StatusNotFound)
	})
	log.Printf("%s has the games of %s", address, *file)
	must(errors.Join(serveUntil(ctx, l), db.Close()))
}

// serveUntil serves until ctx is done. Then it stops accepting connections, ends the streams, and
// waits for the other requests.
func serveUntil(ctx context.Context, l net.Listener) error {
	server, failed := &http.Server{ReadHeaderTimeout: 10 * time.Second}, make(chan error, 1)
	go func() { failed <- server.Serve(l) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if server.Shutdown(grace) != nil { // A stalled client must not hold up a deploy.
		return server.Close()
	}
	return nil
}

// listen listens on addr. It also returns the address to open in a browser.
func listen(addr string) (net.Listener, string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || port == "" {
		return nil, "", fmt.Errorf("-http is %q: use localhost:8080, or another port", addr)
	}
	l, err := net.Listen("tcp", addr)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, "", fmt.Errorf("%s is already in use: choose another port with -http, or 0 for any free port", addr)
	} else if err != nil {
		return nil, "", err
	}
	return l, fmt.Sprintf("http://%s/", net.JoinHostPort(cmp.Or(host, "localhost"), fmt.Sprint(l.Addr().(*net.TCPAddr).Port))), nil
}

// send writes the response to a move. The player sees the message of a rule violation; other errors
// only go to the log.
func send(w http.ResponseWriter, seen Table, err error) {
	if err == nil {
		_ = json.NewEncoder(w).Encode(seen) // fails only if the player has disconnected
	} else if no, ok := errors.AsType[*savepoint.RefusedError](err); ok {
		http.Error(w, no.Why.Error(), http.StatusConflict)
	} else if errors.Is(err, savepoint.ErrNotFound) || errors.Is(err, savepoint.ErrBadID) {
		http.Error(w, "there is no such game", http.StatusNotFound)
	} else if !errors.Is(err, context.Canceled) { // Canceled means that the player disconnected.
		log.Print(err)
		http.Error(w, "that did not work", http.StatusInternalServerError)
	}
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
