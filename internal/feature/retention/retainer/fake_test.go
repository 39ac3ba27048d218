package retainer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

const (
	day                        = 24 * time.Hour
	retainUnread               = 7 * day
	oldVersion, currentVersion = 1, 2
)

var errGone, errBroken = errors.New("gone"), errors.New("broken")

// A fake stands in for a database with one kind, and implements Machines. The only final phase is
// "over".
type fake struct {
	Expirer // nil; tests/removal covers PurgeAfter

	t      *testing.T
	engine *memory.Engine
	policy Policy

	retainer *Retainer
	kind     *catalog.Kind

	readUpTo uint64                // the position of every projection
	segment  uint64                // if not 0, the most records that one compaction removes
	onPlan   func(id string) error // may be nil

	mu    sync.Mutex
	log   strings.Builder
	calls []string
}

// withFake calls fn on a fake clock. There are no background passes until fn calls restart.
func withFake(t *testing.T, policy Policy, fn func(t *testing.T, f *fake)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{t: t, engine: memory.New(), policy: policy}
		f.restart(-1)
		defer f.stop()
		fn(t, f)
	})
}

func (f *fake) stop() {
	if f.retainer != nil {
		db := f.retainer.catalog
		db.Tasks.Stop(task.BeforeEngine)
		db.Tasks.Wait(f.t.Context(), task.BeforeEngine)
		db.Callbacks.End()
		f.retainer = nil
	}
}

// restart closes the database, and opens it with the given Env.Every.
func (f *fake) restart(every time.Duration) {
	f.stop()
	log := slog.New(slog.NewTextHandler(f, nil))
	tasks, store := task.NewGroup(log), notes.Store{Engine: f.engine, Log: log}
	db := catalog.New(catalog.Env{
		Engine: f.engine, Notes: store, Commits: new(pace.Mutex), Writable: func() error { return nil },
		Closed: tasks.Stopping, Tasks: tasks, Callbacks: callback.NewMarks(10), Log: log, Now: time.Now,
	})
	f.kind = db.Register(catalog.Schema{
		Name: "game", Stored: "game", Number: 1, Version: currentVersion, Final: map[string]bool{"over": true},
		Upcasts: func(v uint64) bool { return v == oldVersion }, KeepsEvents: true,
	}, nil)
	f.retainer = New(Env{
		Catalog: db, Every: every, Gone: func(err error) bool { return errors.Is(err, errGone) },
		Projections: projection.New(projection.Env{Notes: store, Tasks: tasks, RetainUnread: retainUnread,
			Position: func(context.Context, string) (uint64, error) { return f.readUpTo, nil }}),
	})
	f.retainer.Register(f.kind, f.policy, f)
}

// change lets fn fill in a write to a machine and its head, and commits the write.
func (f *fake) change(id string, fn func(*engine.Write, *record.Head)) error {
	h, seq, err := f.read(id)
	if err != nil {
		return err
	}
	w := engine.Write{Machine: record.MachineKey("game", id), Kind: 1, Expect: seq, Seq: seq}
	fn(&w, &h)
	w.Schema = h.Version
	w.Phase = h.Phase
	w.Head = h.Append(nil, w.Machine)
	out := make([]engine.Result, 1)
	return errors.Join(f.engine.Commit(context.Background(), []engine.Step{{Writes: []engine.Write{w}}}, out), out[0].Err)
}

func (f *fake) read(id string) (h record.Head, seq uint64, err error) {
	key := record.MachineKey("game", id)
	stored, err := machinelog.Log{Source: f.engine, Key: key}.Head(context.Background())
	if err == nil && stored.Number != 0 {
		err = h.Parse(stored.Bytes, key)
	}
	return h, stored.Seq, err
}

// move is the record that the tests write, unless they need another one.
var move = record.Envelope{Version: currentVersion, Name: "moved", To: "playing"}

// write adds n copies of a record to a machine.
func (f *fake) write(id string, n int, e record.Envelope) {
	require.NoError(f.t, f.change(id, func(w *engine.Write, h *record.Head) {
		for range n {
			encoded := e.Append(nil)
			w.Seq, w.Events = w.Seq+1, append(w.Events, engine.Event{Bytes: encoded})
			h.Follow(&e, len(encoded))
		}
	}))
}

// writeMany creates n machines with two records each.
func (f *fake) writeMany(n int) {
	for i := range n {
		f.write(fmt.Sprintf("m%04d", i), 2, move)
	}
}

// base returns the last record that has been removed from a machine.
func (f *fake) base(id string) int {
	h, _, err := f.read(id)
	require.NoError(f.t, err)
	return int(h.Base)
}

// retainAfter lets d pass, and then makes a pass.
func (f *fake) retainAfter(d time.Duration) *report.Retain {
	time.Sleep(d)
	rep, err := f.retainer.Retain(f.t.Context())
	require.NoError(f.t, err)
	return rep
}

// after lets d pass, and returns the calls of Machines since its previous call.
func (f *fake) after(d time.Duration) []string {
	time.Sleep(d)
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	calls := f.calls
	f.calls = nil
	return calls
}

func (f *fake) called(what, id string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls = append(f.calls, what+" "+id)
}

func (f *fake) Head(_ context.Context, id string) (record.Head, error) {
	h, _, err := f.read(id)
	return h, err
}

func (f *fake) Plan(ctx context.Context, r Request, rep *report.Compact) (*Compaction, error) {
	if f.onPlan != nil {
		if err := f.onPlan(r.ID); err != nil {
			return nil, err
		}
	}
	h, _, err := f.read(r.ID)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return nil, err
	}
	to := r.To
	if f.segment > 0 {
		to = min(to, h.Base+f.segment)
	}
	push := func(context.Context) (bool, error) {
		f.called("push", r.ID)
		return true, f.change(r.ID, func(w *engine.Write, h *record.Head) {
			h.Bytes = h.Bytes / (w.Seq - h.Base) * (w.Seq - to)
			w.TrimTo, h.Base = to, to
		})
	}
	wait := func(context.Context) error {
		f.called("wait", r.ID)
		rep.Base, rep.Records = to, rep.Records+int(to-h.Base)
		return nil
	}
	return &Compaction{To: to, Push: push, Wait: wait}, nil
}

func (f *fake) MayExpire() bool { return true }

func (f *fake) MayMigrate() bool { return true }

func (f *fake) Migrate(_ context.Context, id string) error {
	f.called("migrate", id)
	return nil
}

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
