package bench_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/bench/internal/host"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/service/repair"
)

// An upkeep is one row of BenchmarkUpkeep.
type upkeep struct {
	name     string
	upgraded bool         // version 2 has played the profiles since their second day
	prepare  func(*world) // if nil, version 1 is started
	run      func(*world)
}

// BenchmarkUpkeep runs each operation on recorded profiles of 1,000 and of 10,000 moves, in a new
// copy of their file, and with an empty cache unless the row plays first. It reports the median CPU
// time of the entire process for each profile, and the ratio between the two ages. The ratio should
// be at most 2, except in the rows under "file", "entire" and "oldest".
func BenchmarkUpkeep(b *testing.B) {
	if host.CPUTime() == 0 {
		b.Skip("this system does not report CPU time")
	}
	profiles := max(1, sized(4))
	ages := []uint64{1000, 10_000}
	worlds := map[bool][]*world{}
	for _, age := range ages {
		worlds[false] = append(worlds[false], newWorld(b, profiles, age, 1))
		worlds[true] = append(worlds[true], newWorld(b, profiles, age, 2))
	}
	for _, u := range slices.Concat(serving, repairing, releasing, removing, inspecting, smallFile, entire, oldest) {
		b.Run(u.name, func(b *testing.B) {
			var young, old []time.Duration
			for b.Loop() {
				young = append(young, u.measure(b, worlds[u.upgraded][0]))
				old = append(old, u.measure(b, worlds[u.upgraded][1]))
			}
			b.ReportMetric(0, "ns/op") // It includes the copies.
			b.ReportMetric(medianMillis(young), "cpu-ms@1k")
			b.ReportMetric(medianMillis(old), "cpu-ms@10k")
			b.ReportMetric(medianMillis(old)/medianMillis(young), "ratio")
		})
	}
}

// measure returns the CPU time for each profile of running u on a copy of a world.
func (u *upkeep) measure(b *testing.B, original *world) (used time.Duration) {
	original.withCopy(b, func(w *world) {
		if u.prepare == nil {
			w.start(1)
		} else {
			u.prepare(w)
		}
		runtime.GC()
		before := host.CPUTime()
		u.run(w)
		used = host.CPUTime() - before
	})
	return used / time.Duration(len(original.ids))
}

func medianMillis(times []time.Duration) float64 {
	slices.Sort(times)
	return 1000 * times[len(times)/2].Seconds()
}

// yesterday and firstDay return points that are 30 moves after a snapshot.
func yesterday(w *world) uint64 { return w.moves - extra - day + 30 }
func firstDay(*world) uint64    { return 30 }

func playADay(w *world) {
	w.start(1)
	w.play(day)
}

func startVersion2(w *world) { w.start(2) }

var serving = []upkeep{
	{name: "cold_load", run: func(w *world) {
		w.each(func(id string) error {
			_, err := w.Load(w.b.Context(), id)
			return err
		})
		require.EqualValues(w.b, len(w.ids), w.DB().Stats().Cache.Misses, "loads from the file")
	}},
	{name: "List", run: func(w *world) {
		require.Equal(w.b, len(w.ids), count(w, w.List(w.b.Context(), savepoint.ListOptions{})))
	}},
	{name: "timer", run: fireTimers},
	{name: "Snapshot_and_prune", run: func(w *world) {
		w.each(func(id string) error {
			_, err := w.Snapshot(w.b.Context(), id)
			return err
		})
	}},
	{name: "Snapshots", run: func(w *world) {
		for _, id := range w.ids {
			require.Greater(w.b, count(w, w.Snapshots(w.b.Context(), id, savepoint.SnapshotRange{})), 10)
		}
	}},
	{name: "verification_of_a_day", prepare: playADay, run: verifyNext},
	{name: "verification_after_a_start", run: verifyNext, prepare: func(w *world) {
		playADay(w)
		w.stop()
		w.start(1)
	}},
	{name: "check_after_a_crash", run: func(w *world) {
		r, err := w.DB().RecoverAll(w.b.Context(), savepoint.RecoverAllOptions{Workers: 1, DryRun: true})
		require.NoError(w.b, err)
		require.Equal(w.b, len(w.ids), r.Machines, "rebuilt profiles")
	}},
}

var repairing = []upkeep{
	{name: "At", run: readAt(yesterday, savepoint.AtSeq)},
	{name: "AtTime", run: readAt(yesterday, atTimeOf)},
	{name: "undo", run: func(w *world) {
		w.each(func(id string) error {
			_, err := w.Update(w.b.Context(), id, func(m *savepoint.Machine[profile]) error {
				return m.RevertTo(savepoint.BeforeLast())
			})
			return err
		})
	}},
	{name: "Fork", run: forkAt(yesterday)},
	{name: "Recover", run: func(w *world) {
		for _, id := range w.ids {
			r, err := w.Recover(w.b.Context(), id, savepoint.RecoverOptions{To: atTimeOf(yesterday(w))})
			require.NoError(w.b, err)
			require.Equal(w.b, yesterday(w), r.Seq, "the restored move")
		}
	}},
	{name: "set", run: func(w *world) {
		gold := []edit.Assignment{{Path: "Gold", Value: codec.AppendInt(nil, 1)}}
		for _, id := range w.ids {
			r, err := bridge.Of(w.DB()).Repair(w.b.Context(), repair.Request{Op: repair.Set, Kind: "profile", ID: id, Assignments: gold})
			require.NoError(w.b, err)
			require.Equal(w.b, w.moves+1, r.Seq, "the record of the repair")
		}
	}},
}

var releasing = []upkeep{
	{
		name:    "rehearsal",
		prepare: func(w *world) { w.startWith(1, savepoint.Options{ReadOnly: true}) },
		run:     func(w *world) { require.NoError(w.b, w.DB().Rehearse(w.b.Context())) },
	},
	{name: "migration", prepare: startVersion2, run: migrateWith(savepoint.MigrateOptions{})},
	{name: "rollback", upgraded: true, prepare: startVersion2, run: migrateWith(savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)})},
}

var removing = []upkeep{
	{name: "remove_200_records", run: removeFirstDay},
	{
		name: "Unarchive_200_records",
		prepare: func(w *world) {
			w.start(1)
			removeFirstDay(w)
		},
		run: func(w *world) {
			for _, id := range w.ids {
				r, err := w.Unarchive(w.b.Context(), id)
				require.NoError(w.b, err)
				require.Equal(w.b, day, r.Records, "restored records")
			}
		},
	},
}

var inspecting = []upkeep{
	{name: "inspector/overview", run: visit("")},
	{name: "inspector/machines", run: visit("machines?kind=profile")},
	{name: "inspector/machine", run: visit("machine?kind=profile&id={id}")},
	{name: "inspector/states", run: visit("states?kind=profile&id={id}&at={yesterday}&n=20")},
	{name: "inspector/records", run: visit("records?kind=profile&id={id}")},
	{name: "inspector/last_day", run: visit("days?kind=profile&since={since}")},
}

// smallFile lists the operations that check or pack the pages of the entire file, up to 64 MiB.
var smallFile = []upkeep{
	{name: "file/start", prepare: func(*world) {}, run: func(w *world) { w.start(1) }},
	{name: "file/Close", prepare: playADay, run: (*world).stop},
}

// entire lists the operations that return, copy, search or check a profile's entire history.
var entire = []upkeep{
	{name: "entire/backup", run: func(w *world) {
		_, err := w.DB().Backup(w.b.Context(), io.Discard)
		require.NoError(w.b, err)
	}},
	{name: "entire/Redact", run: func(w *world) {
		w.each(func(id string) error {
			return w.Redact(w.b.Context(), id, []uint64{letterSeq}, func(r *savepoint.Record[profile]) error {
				r.Event = mailed{"(erased)"}
				return nil
			})
		})
	}},
	{name: "entire/inspector_timeline", run: visit("timeline?kind=profile&id={id}")},
	{name: "entire/weekly_verification", run: func(w *world) {
		require.NoError(w.b, bridge.Of(w.DB()).VerifyAll(w.b.Context()))
	}},
}

// oldest lists the operations that search the records from the latest one back to their point.
var oldest = []upkeep{
	{name: "oldest/AtTime", run: readAt(firstDay, atTimeOf)},
	{name: "oldest/Fork", run: forkAt(firstDay)},
}

func count[T any](w *world, all func(yield func(T, error) bool)) (n int) {
	for _, err := range all {
		require.NoError(w.b, err)
		n++
	}
	return n
}

func atTimeOf(seq uint64) savepoint.Point { return savepoint.AtTime(timeOfMove(seq)) }

func readAt(seq func(*world) uint64, point func(uint64) savepoint.Point) func(*world) {
	return func(w *world) {
		for _, id := range w.ids {
			st, err := w.At(w.b.Context(), id, point(seq(w)))
			require.NoError(w.b, err)
			require.Equal(w.b, seq(w), st.Seq)
		}
	}
}

func forkAt(seq func(*world) uint64) func(*world) {
	return func(w *world) {
		w.each(func(id string) error {
			_, err := w.Fork(w.b.Context(), id, savepoint.AtSeq(seq(w)), "fork of "+id)
			return err
		})
	}
}

// fireTimers runs the timers until each profile's has fired.
func fireTimers(w *world) {
	ctx, cancel := context.WithCancel(w.b.Context())
	ended := make(chan error)
	go func() { ended <- w.RunTimers(ctx) }()
	for _, id := range w.ids {
		for r, err := range w.Watch(ctx, id, w.moves) {
			require.NoError(w.b, err)
			require.Equal(w.b, "rested", r.Name)
			break
		}
	}
	cancel()
	<-ended
}

func verifyNext(w *world) {
	require.NoError(w.b, bridge.Of(w.DB()).VerifyNext(w.b.Context()))
	require.EqualValues(w.b, len(w.ids), w.DB().Stats().Verification.Machines, "verified profiles")
}

func migrateWith(o savepoint.MigrateOptions) func(*world) {
	return func(w *world) {
		r, err := w.Migrate(w.b.Context(), o)
		require.NoError(w.b, err)
		require.Equal(w.b, len(w.ids), r.Migrated, "migrated profiles; errors: %v", r.Failed)
	}
}

func removeFirstDay(w *world) {
	for _, id := range w.ids {
		r, err := w.Compact(w.b.Context(), id, savepoint.AtSeq(day))
		require.NoError(w.b, err)
		require.Equal(w.b, day, r.Records, "removed records")
	}
}

// visit requests the data of one of the inspector's pages: for each profile if the address
// contains {id}, and otherwise once.
func visit(address string) func(*world) {
	return func(w *world) {
		h := inspect.Handler(w.DB(), inspect.Options{Allow: func(*http.Request) bool { return true }})
		ids := w.ids
		if !strings.Contains(address, "{id}") {
			ids = ids[:1]
		}
		since := timeOfMove(yesterday(w)).Format(time.RFC3339)
		for _, id := range ids {
			fill := strings.NewReplacer("{id}", id, "{yesterday}", fmt.Sprint(yesterday(w)), "{since}", since)
			response := httptest.NewRecorder()
			h.ServeHTTP(response, httptest.NewRequest("GET", "/"+fill.Replace(address), nil))
			if response.Code != http.StatusOK {
				w.b.Fatal(response.Body)
			}
		}
	}
}
