package maintain

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/faulty"
)

const (
	large = 8         // machines that make a kind large
	slice = 4 * large // machines that a stored sweep visits per pass; as many positions are recent

	// The phases. Only over is final, and a machine in the phase newer has been rolled back.
	playing, over, newer = "playing", "over", "newer"
)

// A config describes the database of a fake.
type config struct {
	snapshotOnly bool
	recorded     bool
	noFeed       bool // the engine has no optional interfaces
}

// A fake stands in for a database with one kind, and implements Machines.
type fake struct {
	catalog.Machines // never called, because no machine needs a migration
	config
	t      *testing.T
	engine *faulty.Memory
	seqs   map[string]uint64
	writes uint64

	db   *catalog.Catalog
	kind *Kind

	mu      sync.Mutex
	log     strings.Builder
	visited []string
	onVisit func(id string) error // may be nil
}

// withFake calls fn on a fake clock. No job runs until fn calls restart.
func withFake(t *testing.T, c config, fn func(t *testing.T, f *fake)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{config: c, t: t, engine: faulty.NewMemory(), seqs: map[string]uint64{}}
		f.restart(Env{})
		defer f.stop()
		fn(t, f)
	})
}

func (f *fake) stop() {
	if f.db != nil {
		f.db.Tasks.Stop(task.BeforeEngine)
		f.db.Tasks.Wait(f.t.Context(), task.BeforeEngine)
		f.db.Callbacks.End()
	}
}

// restart ends the process, and starts one that runs the jobs that env asks for.
func (f *fake) restart(env Env) {
	f.stop()
	var e engine.Engine = f.engine
	if f.noFeed {
		e = faulty.Wrap(e)
	}
	log := slog.New(slog.NewTextHandler(f, nil))
	f.db = catalog.New(catalog.Env{
		Engine: e, Notes: notes.Store{Engine: e, Log: log}, Commits: new(pace.Mutex),
		Writable: func() error { return nil }, Closed: func() bool { return false },
		Tasks: task.NewGroup(log), Callbacks: callback.NewMarks(10), Log: log, Now: time.Now,
	})
	f.db.SetLargeKind(large)
	var err error
	env.Catalog = f.db
	env.OpenedAt, err = f.db.LastPosition(f.t.Context())
	require.NoError(f.t, err)
	f.kind = New(env).Register(f.db.Register(catalog.Schema{
		Name: "game", Stored: "game", Number: 1, Version: 1, Final: map[string]bool{over: true},
		Upcasts: func(uint64) bool { return false }, Phases: true, KeepsEvents: !f.snapshotOnly,
	}, f), f)
	f.kind.Start()
}

func (f *fake) commit(w engine.Write) {
	steps, out := []engine.Step{{Writes: []engine.Write{w}}}, make([]engine.Result, 1)
	f.db.Commits.Lock()
	defer f.db.Commits.Unlock()
	require.NoError(f.t, errors.Join(f.engine.Commit(f.t.Context(), steps, out), out[0].Err))
	f.db.Committed(steps, out, nil)
}

// write adds a record to each of the machines, which puts it in a phase.
func (f *fake) write(phase string, ids ...string) {
	for _, id := range ids {
		f.writes++
		h := record.Head{Version: 1, Phase: phase}
		binary.BigEndian.PutUint64(h.Digest[:], f.writes)
		w := engine.Write{Machine: record.MachineKey("game", id), Kind: 1, Schema: 1, Phase: phase,
			Expect: f.seqs[id], Seq: f.seqs[id] + 1, Token: h.Digest}
		w.Head = h.Append(nil, w.Machine)
		if !f.snapshotOnly {
			w.Events = []engine.Event{{Bytes: []byte("event")}}
		}
		f.commit(w)
		f.seqs[id]++
	}
}

// writeOthers uses up n positions for the records of another kind.
func (f *fake) writeOthers(n int) {
	for range n {
		f.writes++
		f.commit(engine.Write{Machine: record.MachineKey("other", fmt.Sprint(f.writes)), Kind: 2, Seq: 1,
			Head: []byte("head"), Events: []engine.Event{{Bytes: []byte("event")}}})
	}
}

// finished creates n finished machines, none of them recently, and returns their sorted IDs.
func (f *fake) finished(n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprintf("m%03d", i))
	}
	f.write(over, ids...)
	f.writeOthers(slice)
	return ids
}

func (f *fake) purge(id string) {
	f.commit(engine.Write{Machine: record.MachineKey("game", id), Expect: f.seqs[id], Purge: true})
	require.NoError(f.t, f.kind.ForgetPurged(f.t.Context(), id))
}

// fillDisk makes all writes of notes fail.
func (f *fake) fillDisk() (heal func()) {
	return f.engine.Inject(faulty.Fault{Before: func(c faulty.Call) error {
		if c.Method == "SetNote" || c.Method == "SwapNote" {
			return engine.ErrDiskFull
		}
		return nil
	}})
}

// after lets d pass, and returns the machines that were visited since the previous call, in order.
func (f *fake) after(d time.Duration) []string {
	time.Sleep(d)
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	ids := f.visited
	f.visited = nil
	return ids
}

func (f *fake) progress() catalog.Progress {
	p, err := f.kind.Progress(f.t.Context())
	require.NoError(f.t, err)
	return p
}

// failOnce makes the first visit of a machine fail.
func (f *fake) failOnce(at string, err error) {
	f.onVisit = func(id string) error {
		if id != at {
			return nil
		}
		at = ""
		return err
	}
}

func (f *fake) visit(ids ...string) error {
	for _, id := range ids {
		if f.onVisit != nil {
			if err := f.onVisit(id); err != nil {
				return err
			}
		}
		f.mu.Lock()
		f.visited = append(f.visited, id)
		f.mu.Unlock()
	}
	return nil
}

// Verify notes a visit of only the latest records as "id>position".
func (f *fake) Verify(_ context.Context, id string, after uint64, _ func() error) (bool, error) {
	if after > 0 {
		id = fmt.Sprint(id, ">", after)
	}
	return false, f.visit(id)
}

func (f *fake) Release() Release                                       { return Release{Version: 1} }
func (f *fake) Recorded() bool                                         { return f.recorded }
func (f *fake) Rebuild(_ context.Context, ids []string) (int, error)   { return 0, f.visit(ids...) }
func (f *fake) CheckHead(_ context.Context, id string) (string, error) { return "", f.visit(id) }
func (f *fake) Correct(_ context.Context, id string) error             { return f.visit(id) }
func (f *fake) RolledBack(h *heads.Stored) bool                        { return h.Head.Phase == newer }

// MayBeStale keeps the sample of stale heads out of the tests that use only the usual phases.
func (f *fake) MayBeStale(h *heads.Stored) bool { return strings.HasPrefix(h.Head.Phase, "stale") }

// Write receives the log.
func (f *fake) Write(line []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log.Write(line)
}

func (f *fake) logged() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log.String()
}

// distinct returns the IDs sorted and without duplicates.
func distinct(ids []string) []string { return slices.Compact(slices.Sorted(slices.Values(ids))) }
