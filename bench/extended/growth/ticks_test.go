package growth

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/view"
)

// A room is the state of a real-time game. It uses either Ships or Fleet.
type room struct {
	Tick  int
	Ships map[int]*ship `msgpack:",omitempty"`
	Fleet []ship        `msgpack:",omitempty"`
}

func (r *room) ship(i int) *ship {
	if r.Ships == nil {
		return &r.Fleet[i]
	}
	return r.Ships[i]
}

type ship struct {
	X, Y, HP int
	Name     string
}

// roomTicked moves one ship.
type roomTicked struct{ Ship, X, Y int }

func (e roomTicked) Apply(r *room, _ savepoint.Meta) error {
	r.Tick++
	s := r.ship(e.Ship)
	s.X, s.Y = e.X, e.Y
	return nil
}

// cockpit is what a player sees of a room.
type cockpit struct {
	Tick int
	Ship *ship
}

const (
	ships        = 960 // 30 KB
	ticksPerSec  = 20
	roomWatchers = 4
)

// BenchmarkTicks runs 200 rooms of 30 KB at 20 ticks per second in real time, and reports how many
// CPU cores this takes, and the CPU time for one tick of one room. The run is long enough to include
// snapshots and a checkpoint. It is shorter if watchers copy a map, which outweighs those. If the
// host cannot keep up, the number of cores is the CPU time per 20 ticks.
func BenchmarkTicks(b *testing.B) {
	for _, load := range []tickLoad{
		{name: "unwatched"},
		{name: "structs", watchers: roomWatchers, structs: true},
		{name: "pointers", watchers: roomWatchers},
		{name: "single", watchers: 1},
		{name: "incremental", watchers: roomWatchers, incremental: true},
	} {
		for _, normalized := range []bool{true, false} {
			b.Run(fmt.Sprintf("%s,Normalized=%t", load.name, normalized), func(b *testing.B) {
				benchmarkTicks(b, load, normalized)
			})
		}
	}
}

type tickLoad struct {
	name        string
	watchers    int
	structs     bool // a slice of structs instead of a map of pointers
	incremental bool // view.NewIncremental
}

func benchmarkTicks(b *testing.B, load tickLoad, normalized bool) {
	rooms, seconds, watchers := 200, 30, load.watchers
	if watchers > 0 && !load.incremental && !load.structs {
		seconds = 3
	}
	if testing.Short() {
		rooms, seconds = 10, 1
	}
	db, err := savepoint.Open(filepath.Join(b.TempDir(), "rooms.db"), &savepoint.Options{Logger: slog.New(slog.DiscardHandler)})
	require.NoError(b, err)
	defer db.Close()
	store, err := savepoint.Register(db, savepoint.Kind[room]{
		Name: "room", Events: savepoint.Events[room]{"ticked": roomTicked{}}, Normalized: normalized})
	require.NoError(b, err)
	newView := view.New[room, cockpit]
	if load.incremental {
		newView = view.NewIncremental[room, cockpit]
	}
	cockpits := newView(store, func(r *room, viewer string) cockpit { return cockpit{r.Tick, r.ship(len(viewer))} })

	first := room{Ships: map[int]*ship{}}
	for i := range ships {
		first.Ships[i] = &ship{X: i * 7 % 1000, Y: i * 13 % 1000, HP: 100, Name: fmt.Sprintf("s%06x", i*40503)}
	}
	if load.structs {
		for i := range ships {
			first.Fleet = append(first.Fleet, *first.Ships[i])
		}
		first.Ships = nil
	}
	ctx, cancel := context.WithCancel(b.Context())
	var running, shown sync.WaitGroup
	var failed atomic.Int32
	defer running.Wait()
	defer cancel()
	refs := make([]savepoint.Ref[room], rooms)
	shown.Add(rooms * watchers)
	for i := range refs {
		id := fmt.Sprint("room-", i)
		refs[i] = store.Ref(id)
		_, err := store.Save(ctx, id, first)
		require.NoError(b, err)
		for _, viewer := range []string{"a", "bb", "ccc", "dddd"}[:watchers] {
			running.Go(func() {
				ctx, cancel := context.WithCancel(ctx) // Each has its own, like a request.
				defer cancel()
				tick := 0
				for seen, err := range cockpits.Watch(ctx, id, viewer) {
					if err == nil {
						if seen.Value.Tick != tick {
							failed.Add(1)
						}
						tick++
						shown.Done()
					}
				}
			})
		}
	}
	shown.Wait()

	ticks, acks := 0, make([]*savepoint.Ack, rooms)
	clock := time.NewTicker(time.Second / ticksPerSec)
	defer clock.Stop()
	used := costOf(b, func() {
		for b.Loop() {
			for range seconds * ticksPerSec {
				<-clock.C
				ticks++
				shown.Add(rooms * watchers)
				for i, r := range refs {
					acks[i] = r.Go(ctx, roomTicked{Ship: (ticks + i) % ships, X: ticks % 1000, Y: i})
				}
				for _, ack := range acks {
					require.NoError(b, ack.Err())
				}
				shown.Wait()
			}
		}
	})
	require.Zero(b, failed.Load(), "each watcher must see each tick")
	played := float64(ticks) / ticksPerSec
	b.ReportMetric(used.cpu.Seconds()/played, "cores")
	b.ReportMetric(used.cpu.Seconds()*1e6/float64(ticks*rooms), "cpu-µs/tick")
	b.ReportMetric(float64(used.written)/1e6/played, "written-MB/s")
}
