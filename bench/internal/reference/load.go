// Package reference is the reference load: the traffic of a server with 5,000 games in play, for
// which savepoint was designed.
package reference

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/bench/internal/host"
	"github.com/liap-tui/savepoint/bench/internal/latency"
)

// The size of the load.
const (
	Games      = 5000
	maxWorkers = 256 // goroutines
)

// Operation is one of the calls that a game server makes.
type Operation int

// Operations, in the order in which they are reported. Refused is a write that lost to a concurrent
// one.
const (
	Save Operation = iota
	Load
	Snapshot
	Rebuild
	Refused
	operations
)

// Targets holds the design's targets for the 99th percentile, by Operation.
var Targets = [operations]time.Duration{50 * time.Millisecond, 30 * time.Millisecond, 100 * time.Millisecond, 500 * time.Millisecond, 50 * time.Millisecond}

func (o Operation) String() string {
	return [...]string{"save", "load", "snapshot", "rebuild", "refused save"}[o]
}

// Shapes holds the shapes of the load by name. A shape maps the elapsed fraction of the run to the
// rate at that time, as a multiple of the base rate.
var Shapes = map[string]func(part float64) float64{
	"steady": func(float64) float64 { return 1 },
	"burst": func(part float64) float64 { // 30 % of the time at three times the rate
		if math.Mod(part*5, 1) < 0.3 {
			return 3
		}
		return 1
	},
	"wave": func(part float64) float64 { return 1 + 0.9*math.Sin(2*math.Pi*2*part) },
}

// Result describes a run of the load.
type Result struct {
	Latencies  [operations]latency.Histogram
	StateBytes int64 // the encoded size of a state
	LogBytes   int64 // the encoded size of a game's events when the load began

	// Disk holds the latencies of synced 4 KiB writes to a separate file, 100 per second, also
	// measured from when they were due. It shows the latency that any application would have seen
	// on this host at the time.
	Disk latency.Histogram
	// Others is the fraction of all CPUs that other processes used during the run, or 0 if the
	// system does not report it.
	Others float64
}

// Run runs the load against the typed API with default options. Each game has a state of 2 to 5
// KB and 20 to 50 KB of events, and gets two operations per second: 65 % writes, 33.9 % loads, 1 %
// explicit snapshots and 0.1 % rebuilds from the file.
//
// Operations start on a fixed schedule, whether or not earlier ones have finished, and latency is
// measured from the time at which an operation was due. One write in ten is a race between two
// goroutines that start from the same state, so one of them is rejected.
func Run(dir string, games int, shape string, duration time.Duration) (r Result, err error) {
	rate := Shapes[shape]
	if rate == nil {
		return r, fmt.Errorf("unknown shape %q", shape)
	}
	db, err := savepoint.Open(filepath.Join(dir, "game.db"), &savepoint.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	store, err := savepoint.Register(db, Kind())
	if err != nil {
		return r, err
	}
	a := load{store: store, games: games, rate: rate, duration: duration}
	if err := a.fill(&r); err != nil {
		return r, err
	}
	var mu sync.Mutex
	var errs []error
	var all sync.WaitGroup
	a.start = time.Now()
	before := host.UsedByOthers()
	all.Go(func() {
		if err := a.probe(filepath.Join(dir, "probe"), &r.Disk); err != nil {
			mu.Lock()
			defer mu.Unlock()
			errs = append(errs, err)
		}
	})
	for h := range min(maxWorkers, games) {
		all.Go(func() {
			w := worker{load: &a, own: h, random: rand.New(rand.NewPCG(uint64(h), 11)), seqs: map[int]uint64{}}
			err := w.work()
			mu.Lock()
			defer mu.Unlock()
			for i := range r.Latencies {
				r.Latencies[i].Merge(&w.r.Latencies[i])
			}
			if err != nil {
				errs = append(errs, err)
			}
		})
	}
	all.Wait()
	r.Others = max(0, (host.UsedByOthers()-before).Seconds()/time.Since(a.start).Seconds()/float64(runtime.NumCPU()))
	return r, errors.Join(errs...)
}

// load is what all workers share.
type load struct {
	store    *savepoint.Store[Match]
	games    int
	rate     func(part float64) float64
	start    time.Time
	duration time.Duration
}

func gameID(n int) string { return fmt.Sprintf("match-%05d", n) }

// fill makes the moves that come before the load.
func (a *load) fill(r *Result) error {
	random := rand.New(rand.NewPCG(3, 5))
	var acks []*savepoint.Ack
	for game := range a.games {
		for range initialMoves(game) {
			move := NewMove(random)
			r.LogBytes += int64(len(move.Text) + 12)
			if acks = append(acks, a.store.Go(context.Background(), gameID(game), move)); len(acks) == 4096 {
				for _, ack := range acks {
					if err := ack.Err(); err != nil {
						return err
					}
				}
				acks = acks[:0]
			}
		}
	}
	for _, ack := range acks {
		if err := ack.Err(); err != nil {
			return err
		}
	}
	r.LogBytes /= int64(a.games)
	s, err := a.store.Load(context.Background(), gameID(0))
	for _, text := range s.Value.Latest {
		r.StateBytes += int64(len(text) + 3)
	}
	return err
}

// probe measures the latency of synced writes while the load runs.
func (a *load) probe(path string, l *latency.Histogram) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	page := make([]byte, 4096)
	for at := time.Duration(0); at < a.duration; at += 10 * time.Millisecond {
		due := a.start.Add(at)
		time.Sleep(time.Until(due))
		if _, err := f.WriteAt(page, 0); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
		l.Add(time.Since(due))
	}
	return nil
}

// worker is one goroutine of the load. It owns the games whose number, modulo the number of
// workers, equals own.
type worker struct {
	*load
	own    int
	random *rand.Rand
	seqs   map[int]uint64
	r      Result
}

func (h *worker) work() error {
	workers := min(maxWorkers, h.games)
	apart := float64(time.Second) * float64(workers) / float64(2*h.games)
	at := time.Duration(h.random.Float64() * apart)
	for ; at < h.duration; at += time.Duration(apart / max(h.rate(at.Seconds()/h.duration.Seconds()), 0.05)) {
		due := h.start.Add(at)
		time.Sleep(time.Until(due))
		op, err := h.one(due)
		if err != nil {
			return err
		}
		h.r.Latencies[op].Add(time.Since(due))
	}
	return nil
}

func (h *worker) one(due time.Time) (Operation, error) {
	ctx, workers := context.Background(), min(maxWorkers, h.games)
	game := h.own + h.random.IntN((h.games-h.own+workers-1)/workers)*workers
	id, seq := gameID(game), h.seqs[game]
	if seq == 0 {
		seq = uint64(initialMoves(game))
	}
	switch p := h.random.Float64(); {
	case p < 0.001:
		_, err := h.store.At(ctx, id, savepoint.Latest())
		return Rebuild, err
	case p < 0.011:
		_, err := h.store.Snapshot(ctx, id)
		return Snapshot, err
	case p < 0.35:
		_, err := h.store.Load(ctx, id)
		return Load, err
	case p < 0.415:
		h.seqs[game] = seq + 1
		return Save, h.contest(id, seq, due)
	default:
		h.seqs[game] = seq + 1
		_, err := h.store.Append(ctx, id, NewMove(h.random))
		return Save, err
	}
}

// contest makes two concurrent moves from the same state. It returns when the accepted one is
// durable.
func (h *worker) contest(id string, seq uint64, due time.Time) error {
	var errs [2]error
	var took [2]time.Duration
	var both sync.WaitGroup
	for i := range errs {
		move := NewMove(h.random)
		both.Go(func() {
			_, errs[i] = h.store.Append(context.Background(), id, move, savepoint.IfSeq(seq))
			took[i] = time.Since(due)
		})
	}
	both.Wait()
	won := 0
	if errs[0] != nil {
		won = 1
	}
	if errs[won] != nil || !errors.Is(errs[1-won], savepoint.ErrConflict) {
		return fmt.Errorf("one of two concurrent moves after seq %d must be rejected: %w", seq, errors.Join(errs[:]...))
	}
	h.r.Latencies[Refused].Add(took[1-won])
	return nil
}
