//go:build unix

package drill

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/metrics"
)

// A gameServer is the program under test, in its own process.
type gameServer struct {
	name   string
	db     *savepoint.DB
	stores map[string]*savepoint.Store[game]

	background sync.WaitGroup
	stop       context.CancelFunc // ends the background work

	mu  sync.Mutex
	out *json.Encoder
}

// serve opens the database and handles requests until it is closed or the test has exited.
func serve(name, path string) {
	s := &gameServer{name: name, out: json.NewEncoder(os.Stdout), stop: func() {}}
	requests := make(chan request)
	go func() {
		for in := json.NewDecoder(os.Stdin); ; {
			var r request
			if in.Decode(&r) != nil {
				os.Exit(1)
			}
			requests <- r
		}
	}()
	for r := (request{Do: "open"}); ; r = <-requests {
		var answer reply
		began := time.Now()
		err := s.handle(r, path, &answer)
		answer.Err, answer.Took, answer.CPU = failureOf(err), time.Since(began), cpuTime()
		s.send(message{Reply: &answer})
		if r.Do == "close" || (r.Do == "open" && err != nil) {
			return
		}
	}
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func (s *gameServer) send(m message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.out.Encode(m) != nil {
		os.Exit(1)
	}
}

func (s *gameServer) handle(r request, path string, answer *reply) (err error) {
	ctx := context.Background()
	switch r.Do {
	case "open":
		return s.open(path, answer)
	case "play":
		s.play(r.Count, r.Pause)
	case "rest":
		s.rest()
	case "append":
		return s.appendMany(ctx, r.Count, r.Pause)
	case "games":
		answer.Games, err = s.games(ctx, false)
	case "unarchive":
		answer.Games, err = s.games(ctx, true)
	case "purge":
		return s.stores[kindOf(r.Game)].Purge(ctx, r.Game)
	case "status":
		answer.Status, err = s.status()
	case "used":
		usage, err := s.db.Buckets(ctx)
		for _, bucket := range usage.Buckets {
			if bucket.Name != "journal" {
				answer.Used += bucket.Pages * usage.PageBytes
			}
		}
		return err
	case "close":
		s.rest()
		return s.db.Close()
	default:
		return fmt.Errorf("unknown request %q", r.Do)
	}
	return err
}

func (s *gameServer) open(path string, answer *reply) error {
	options, err := savepoint.FromEnv(nil)
	if err != nil {
		return err
	}
	options.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	answer.Settings = options.Sources()
	options.Health.DiskFree = -1 // Health must not depend on how full the test host's disk is.
	if s.db, err = savepoint.Open(path, options); err != nil {
		return err
	}
	s.stores = map[string]*savepoint.Store[game]{}
	for _, kind := range kinds {
		if s.stores[kind], err = savepoint.Register(s.db, gameKind(kind)); err != nil {
			return err
		}
	}
	go s.reportStored()
	return nil
}

// reportStored keeps reporting up to which time Stats claims that the backup is complete.
func (s *gameServer) reportStored() {
	for range time.Tick(50 * time.Millisecond) {
		asked := time.Now()
		if c := s.db.Stats().Continuous; c.On && !c.Incomplete {
			s.send(message{Stored: asked.Add(-c.Behind)})
		}
	}
}

// play starts the given number of players for each kind, and the archiving of finished games.
func (s *gameServer) play(players int, pause time.Duration) {
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	for _, store := range s.stores {
		ids := make(chan string)
		s.background.Go(func() { deal(ctx, store, ids) })
		for range players {
			s.background.Go(func() {
				for id := range ids {
					s.playGame(ctx, store, id, pause)
				}
			})
		}
	}
	s.background.Go(func() {
		for sleep(ctx, 200*time.Millisecond) {
			if pass, _ := s.db.Retain(context.Background()); pass != nil { // it fails in an outage
				s.send(message{Archived: &archived{pass.Archived, time.Now()}})
			}
		}
	})
}

// deal sends the IDs of the unfinished games and then new IDs, until ctx is done.
func deal(ctx context.Context, store *savepoint.Store[game], ids chan<- string) {
	defer close(ids)
	last := ""
	for listed := false; !listed && sleep(ctx, 50*time.Millisecond); {
		listed = true
		for head, err := range store.List(ctx, savepoint.ListOptions{After: last}) {
			if listed = err == nil; !listed { // the key store is down
				break
			}
			if last = head.ID; head.Phase == "playing" {
				ids <- head.ID
			}
		}
	}
	n, _ := strconv.Atoi(strings.TrimPrefix(last, store.Kind()+"-")) // 0 if there is no game
	for ctx.Err() == nil {
		n++
		ids <- fmt.Sprintf("%s-%05d", store.Kind(), n)
	}
}

// playGame plays a game to its end, or until ctx is done. It repeats moves that are rejected.
func (s *gameServer) playGame(ctx context.Context, store *savepoint.Store[game], id string, pause time.Duration) {
	for sleep(ctx, pause) {
		m := &move{Game: id, Began: time.Now()}
		state, err := store.Load(context.Background(), id)
		if len(state.Value.Cards) == movesPerGame {
			return
		}
		if err == nil || errors.Is(err, savepoint.ErrNotFound) {
			card := fmt.Sprintf("%s %d of %s on %s", plaintext, len(state.Value.Cards)+1, id, s.name)
			m.Cards = append(state.Value.Cards, card)
			s.send(message{Move: m})
			state.Head, err = store.Append(context.Background(), id, played{card})
		}
		m.Ended, m.Pos, m.Err = time.Now(), state.Pos, failureOf(err)
		s.send(message{Move: m})
	}
}

// sleep reports whether d has passed before ctx was done.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func (s *gameServer) rest() {
	s.stop()
	s.background.Wait()
}

// appendMany appends n unreported moves to new ordinary games, with 64 players. They make one move
// every pause, or as many as they can if it is 0.
func (s *gameServer) appendMany(ctx context.Context, n int, pause time.Duration) error {
	ticks := time.Tick(pause)
	var next atomic.Int64
	first := s.db.Stats().Machines
	errs := make([]error, 64)
	var players sync.WaitGroup
	for i := range errs {
		players.Go(func() {
			for g := next.Add(1); g <= int64(n/movesPerGame); g = next.Add(1) {
				id := fmt.Sprintf("%s-%08d", ordinary, first+g)
				for range movesPerGame {
					if pause > 0 {
						<-ticks
					}
					card := fmt.Sprint(plaintext, time.Now().Nanosecond())
					if _, errs[i] = s.stores[ordinary].Append(ctx, id, played{card}); errs[i] != nil {
						return
					}
				}
			}
		})
	}
	players.Wait()
	return errors.Join(errs...)
}

// games reads every game, optionally after fetching its records from the archive.
func (s *gameServer) games(ctx context.Context, unarchive bool) (map[string]gameView, error) {
	all := map[string]gameView{}
	for _, store := range s.stores {
		for head, err := range store.List(ctx, savepoint.ListOptions{}) {
			if head.ID == "" {
				return nil, err
			}
			var view gameView
			if err == nil && unarchive {
				_, err = store.Unarchive(ctx, head.ID)
			}
			if err == nil {
				view, err = readGame(ctx, store, head.ID)
			}
			view.Err = failureOf(err)
			all[head.ID] = view
		}
	}
	return all, nil
}

func readGame(ctx context.Context, store *savepoint.Store[game], id string) (gameView, error) {
	var view gameView
	for r, err := range store.Events(ctx, id, savepoint.EventRange{InFile: true}) {
		if err != nil {
			return view, err
		}
		view.Records = append(view.Records, r.Event.(played).Card)
	}
	state, err := store.Load(ctx, id)
	view.Cards = state.Value.Cards
	return view, err
}

func (s *gameServer) status() (*status, error) {
	var text strings.Builder
	err := metrics.WritePrometheus(&text, s.db)
	health := s.db.Health()
	return &status{health.Status.String(), health.String(), s.db.Stats().Continuous, text.String()}, err
}
