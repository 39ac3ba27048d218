package measure

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/liap-tui/savepoint/bench/extended/peer"
	"github.com/liap-tui/savepoint/bench/extended/workload/cards"
	"github.com/liap-tui/savepoint/bench/internal/host"
)

// Ordinary is the load of a server that is far from its limit. Moves arrive at random times, each
// with its player and an idempotency key, and players list the lobby now and then.
type Ordinary struct {
	Games    int // in play
	Finished int // games that ended before the measurement
	Watchers int // of each game in play, at most cards.Seats
	Rate     int // moves per second

	WarmUp   time.Duration // of play before the measurement
	Duration time.Duration // of the measurement
}

// playBeforeKill is how long a server plays between its last checkpoint and the kill, at most.
const playBeforeKill = 4 * time.Second

// movesIn returns the number of moves that take the time d.
func (o Ordinary) movesIn(d time.Duration) int { return max(1, int(float64(o.Rate)*d.Seconds())) }

// Served is what an Ordinary load costs. The figures include the load and the rules. Those that
// the system does not report are zero.
type Served struct {
	Processor time.Duration // CPU time per move, including the work that the database has deferred
	Written   float64       // bytes per move that were passed to write calls
	Device    float64       // bytes per move that all processes wrote to the device
	Views     float64       // views per move that the watchers got
	P99       time.Duration // from the time at which a move was due until it was durable
	LiveHeap  int64         // bytes after the last move
	Memory    int64         // the peak size of the process's anonymous memory during the moves

	Start          time.Duration // from opening after a kill until a list, a move and a new game are done
	StartProcessor time.Duration // the CPU time in that period, including background work
	FinishedGame   float64       // bytes per game in a closed database that has only the finished games
}

// Serve measures a peer of peer.Servers in dir. The server runs in a child process, so that the
// memory is its own, and is killed while it plays. The program must call ServeIfChild.
func Serve(ctx context.Context, p peer.Peer, dir string, o Ordinary) (r Served, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s: %w", p.Name, err)
		}
	}()
	killed := filepath.Join(dir, "killed")
	closed := filepath.Join(dir, "closed")
	if err := errors.Join(os.Mkdir(killed, 0o700), os.Mkdir(closed, 0o700)); err != nil {
		return r, err
	}
	job := childJob{Peer: p.Name, Dir: killed, Load: o}
	if r, err = job.runAndKill(ctx); err != nil {
		return r, fmt.Errorf("play: %w", err)
	}
	job.Restart = true
	restarted, err := job.runAndKill(ctx)
	if err != nil {
		return r, fmt.Errorf("start after a kill: %w", err)
	}
	r.Start = restarted.Start
	r.StartProcessor = restarted.StartProcessor
	r.FinishedGame, err = finishedGameSize(p, closed, o)
	return r, err
}

// playUntilKilled fills a new database, measures the load, and passes the result to report. It
// returns only after an error.
func playUntilKilled(p peer.Peer, dir string, o Ordinary, report func(Served) error) error {
	server, err := p.Serve(dir)
	if err != nil {
		return err
	}
	players := newPlayers(o, server)
	if err := players.fill(o.Games); err != nil {
		return err
	}
	if err := players.arrive(); err != nil {
		return err
	}
	if err := startProjection(server); err != nil {
		return err
	}
	if err := server.Checkpoint(); err != nil {
		return err
	}
	debug.FreeOSMemory() // Creating the games at full speed has left garbage.
	if _, err := players.play(o.movesIn(o.WarmUp)); err != nil {
		return err
	}
	// The measurement ends with a checkpoint, which must not include the work for earlier moves.
	if err := server.Checkpoint(); err != nil {
		return err
	}
	r, err := measureMoves(players, dir)
	if err != nil {
		return err
	}
	// The measurement ended with a checkpoint. Leave some moves in the log for the next start, and
	// make sure that it finds an open game.
	if _, err := players.play(o.movesIn(min(o.Duration, playBeforeKill))); err != nil {
		return err
	}
	if err := players.move(players.newSlot(), time.Hour); err != nil {
		return err
	}
	if err := report(r); err != nil {
		return err
	}
	_, err = players.play(math.MaxInt)
	return err
}

func startProjection(server peer.Server) error {
	if projector, ok := server.(peer.Projector); ok {
		return projector.Project()
	}
	return nil
}

// measureMoves plays for the duration of the load, and then checkpoints the database.
func measureMoves(p *players, dir string) (r Served, err error) {
	moves := p.o.movesIn(p.o.Duration)
	perMove := func(n int64) float64 { return float64(n) / float64(moves) }
	deviceBefore, _ := Written(dir)
	_, writtenBefore, _ := host.IO()
	viewsBefore := p.views.Load()
	memory := watchMemory()
	usedBefore := host.ProcessorTime()

	took, err := p.play(moves)
	err = errors.Join(err, p.server.Checkpoint())

	r.Processor = (host.ProcessorTime() - usedBefore) / time.Duration(moves)
	r.Memory = memory.end().Own
	if err != nil {
		return r, err
	}
	_, written, _ := host.IO()
	device, _ := Written(dir)
	r.Written = perMove(written - writtenBefore)
	r.Device = perMove(device - deviceBefore)
	r.Views = perMove(p.views.Load() - viewsBefore)
	r.P99 = took.Quantile(0.99)
	r.LiveHeap = liveHeap()
	return r, nil
}

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // A sync.Pool survives one collection.
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// measureStart opens the database of a killed server, lists the lobby, moves in its first game, and
// starts a new one. It leaves the server running.
func measureStart(p peer.Peer, dir string) (r Served, err error) {
	start := time.Now()
	usedBefore := host.ProcessorTime()
	server, err := p.Serve(dir)
	if err != nil {
		return r, err
	}
	if err := startProjection(server); err != nil {
		return r, err
	}
	open, err := server.Lobby("")
	if err != nil {
		return r, err
	}
	if len(open) == 0 {
		return r, errors.New("the lobby is empty, although a game was started just before the kill")
	}
	if err := server.Play(context.Background(), open[0], "first", "first", cards.Move{Limit: time.Hour}); err != nil {
		return r, err
	}
	deal := cards.Move{Players: []string{"a", "b", "c", "d"}, Limit: time.Hour}
	err = server.Play(context.Background(), "first", "a", "first", deal)
	r.Start = time.Since(start)
	r.StartProcessor = host.ProcessorTime() - usedBefore
	return r, err
}

// finishedGameSize plays only the finished games in a new database, closes it, and returns its
// bytes per game.
func finishedGameSize(p peer.Peer, dir string, o Ordinary) (float64, error) {
	server, err := p.Serve(dir)
	if err != nil {
		return 0, err
	}
	err = newPlayers(o, server).fill(0)
	if err := errors.Join(err, server.Checkpoint(), server.Close()); err != nil {
		return 0, err
	}
	// pebble keeps its logs for reuse after it has flushed them. They do not grow with the games.
	files, err := os.ReadDir(dir)
	if err != nil {
		return 0, err
	}
	var bytes int64
	for _, f := range files {
		if filepath.Ext(f.Name()) != ".log" {
			bytes += Allocated(filepath.Join(dir, f.Name()))
		}
	}
	return float64(bytes) / float64(o.Finished), nil
}
