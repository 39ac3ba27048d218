package tails

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A fake stands in for a database with one large kind, and implements Machines.
type fake struct {
	catalog.Machines // never called, because no machine needs a migration
	*Keeper
	t      *testing.T
	engine *memory.Engine
	db     *catalog.Catalog

	mu      sync.Mutex
	tails   map[string]Verdict // the machines that have one
	read    int                // heads that were offered to MayStore
	onStore func() error       // may be nil
}

func withFake(t *testing.T, fn func(f *fake)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{t: t, engine: memory.New(), tails: map[string]Verdict{}}
		f.restart()
		defer f.stop()
		fn(f)
	})
}

func (f *fake) stop() {
	if f.db != nil {
		f.db.Tasks.Stop(task.BeforeEngine)
		f.db.Tasks.Wait(f.t.Context(), task.BeforeEngine)
		f.db.Callbacks.End()
	}
}

func (f *fake) restart() {
	f.stop()
	log := slog.New(slog.DiscardHandler)
	f.db = catalog.New(catalog.Env{
		Engine: f.engine, Notes: notes.Store{Engine: f.engine, Log: log}, Commits: new(pace.Mutex),
		Writable: func() error { return nil }, Closed: func() bool { return false },
		Tasks: task.NewGroup(log), Callbacks: callback.NewMarks(10), Log: log, Now: time.Now,
	})
	f.db.SetLargeKind(4)
	opened, err := f.db.LastPosition(f.t.Context())
	require.NoError(f.t, err)
	kind := f.db.Register(catalog.Schema{Name: "game", Stored: "game", Number: 1, Version: 1, Upcasts: func(uint64) bool { return false }, KeepsEvents: true}, f)
	f.Keeper, f.read = New(Env{Catalog: f.db, Kind: kind, OpenedAt: opened, Machines: f}), 0
	f.Start()
}

// create stores n machines with a tail, whose IDs start with prefix, and returns the IDs.
func (f *fake) create(prefix string, n int, v Verdict) (ids []string) {
	for i := range n {
		id := fmt.Sprint(prefix, i)
		w := engine.Write{Machine: record.MachineKey("game", id), Kind: 1, Schema: 1, Seq: 1, Events: []engine.Event{{Bytes: []byte("event")}}}
		w.Head = (&record.Head{Version: 1}).Append(nil, w.Machine)
		steps, out := []engine.Step{{Writes: []engine.Write{w}}}, make([]engine.Result, 1)
		require.NoError(f.t, errors.Join(f.engine.Commit(f.t.Context(), steps, out), out[0].Err))
		f.db.Committed(steps, out, nil)
		f.setTail(id, v)
		ids = append(ids, id)
	}
	return ids
}

func (f *fake) setTail(id string, v Verdict) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tails[id] = v
}

// left returns how many machines have a tail after d has passed.
func (f *fake) left(d time.Duration) int {
	time.Sleep(d)
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.tails)
}

func (f *fake) Writes() bool            { return true }
func (f *fake) OwnMove(pos uint64) bool { return pos > f.env.OpenedAt }

func (f *fake) OtherRules(uint64) bool                             { return false }
func (f *fake) Judge(context.Context, []string) ([]Verdict, error) { return nil, errors.ErrUnsupported }

func (f *fake) MayStore(h *heads.Stored) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.read++
	return f.tails[h.ID] != Exempt
}

func (f *fake) Store(_ context.Context, ids []string) (verdicts []Verdict, err error) {
	if f.onStore != nil {
		if err := f.onStore(); err != nil {
			return nil, err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range ids {
		if verdicts = append(verdicts, f.tails[id]); f.tails[id].Stores() {
			delete(f.tails, id)
		}
	}
	return verdicts, nil
}

// lower sets a threshold until the test ends.
func lower(t *testing.T, threshold *int, to int) {
	before := *threshold
	*threshold = to
	t.Cleanup(func() { *threshold = before })
}

func TestFlush_FindsWhatItHadNoRoomFor(t *testing.T) {
	lower(t, &maxEvicted, 2)
	withFake(t, func(f *fake) {
		for _, id := range f.create("m", 10, Confirmed) {
			f.Add(id)
		}
		assert.Len(t, f.evicted, 2)
		assert.Equal(t, 10, f.Evicted())
		require.NoError(t, f.Flush(t.Context()))
		assert.Zero(t, f.left(0))
		assert.Zero(t, f.Evicted())
	})
}

func TestFlush_ForgetsOnlyWhatItHasStored(t *testing.T) {
	withFake(t, func(f *fake) {
		f.Add(f.create("m", 1, Confirmed)[0])
		f.onStore = func() error { return engine.ErrDiskFull }
		require.ErrorIs(t, f.Flush(t.Context()), engine.ErrDiskFull)
		assert.Equal(t, 1, f.Evicted())

		f.onStore = func() error {
			f.Add("m0") // It was played and evicted again.
			return nil
		}
		require.NoError(t, f.Flush(t.Context()))
		assert.Equal(t, 1, f.Evicted())
	})
}

func TestStart_StoresEvictedMachinesOnlyIfThereAreMany(t *testing.T) {
	lower(t, &manyEvicted, 3)
	withFake(t, func(f *fake) {
		ids := f.create("m", 3, Confirmed)
		f.Add(ids[0])
		f.Add(ids[1])
		assert.Equal(t, 3, f.left(2*runEvery))
		f.Add(ids[2])
		assert.Zero(t, f.left(runEvery))
	})
}

func TestCover_ReadsEachMachineOnce(t *testing.T) {
	withFake(t, func(f *fake) {
		f.create("old", 20, Confirmed)
		f.restart()
		assert.Zero(t, f.left(2*firstRun))

		f.create("crashed", 2, Unconfirmed)
		f.restart()
		assert.Zero(t, f.left(2*firstRun))
		assert.Equal(t, 2, f.read)

		f.create("closed", 2, Exempt)
		f.Closed(t.Context())
		f.restart()
		require.NoError(t, f.Cover(t.Context()))
		assert.Zero(t, f.read)
	})
}

func TestCover_WaitsForThePreviousRelease(t *testing.T) {
	withFake(t, func(f *fake) {
		f.create("old", 20, Confirmed)
		id := f.create("differs", 1, Foreign)[0]
		f.restart()
		require.NoError(t, f.Cover(t.Context()))
		f.Closed(t.Context())
		assert.Equal(t, 1, f.left(0))

		f.setTail(id, Confirmed)
		f.restart()
		assert.Zero(t, f.left(2*firstRun))
	})
}
