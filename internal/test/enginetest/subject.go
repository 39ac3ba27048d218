package enginetest

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// subject is the engine under test.
type subject struct {
	t      *testing.T
	config Config
	e      engine.Engine
}

func start(t *testing.T, c Config) *subject {
	s := &subject{t: t, config: c, e: c.Open(t)}
	t.Cleanup(func() { require.NoError(t, s.e.Close()) })
	return s
}

// reopen reopens the engine, if it is durable.
func (s *subject) reopen() {
	s.t.Helper()
	if s.config.Reopen != nil {
		s.e = s.config.Reopen(s.t, s.e)
		require.NotNil(s.t, s.e)
	}
}

// second returns a new subject with another engine for the same database as s.
func (s *subject) second() *subject {
	if s.config.Second == nil {
		s.t.Skip("the database supports only one engine (Config.Second is nil)")
	}
	o := &subject{t: s.t, config: s.config, e: s.config.Second(s.t, s.e)}
	s.t.Cleanup(func() { require.NoError(s.t, o.e.Close()) })
	return o
}

// shared is like second, but for tests in which both engines write. It skips the test if the engine
// is an Owner, which allows only one writer at a time.
func (s *subject) shared() *subject {
	if _, ok := s.e.(engine.Owner); ok {
		s.t.Skip("only one engine at a time owns the database")
	}
	return s.second()
}

// across skips the test if the engine does not support steps with several machines.
func (s *subject) across() {
	if !s.e.Limits().AtomicAcross {
		s.t.Skip("the engine does not support steps with several machines")
	}
}

// checkLimits returns an error if a step is too large. An engine that stores restored events in
// blocks accepts more of them than Limits.MaxItems, and has its own check.
func (s *subject) checkLimits(step *engine.Step) error {
	if e, ok := s.e.(interface{ CheckLimits(*engine.Step) error }); ok {
		return e.CheckLimits(step)
	}
	return s.e.Limits().Check(step)
}

// items limits n to a number of events that fits into one write under the engine's Limits.MaxItems.
func (s *subject) items(n uint64) uint64 {
	if limit := s.e.Limits().MaxItems; limit > 0 {
		n = min(n, uint64(limit)-4)
	}
	return n
}

func (s *subject) ctx() context.Context { return s.t.Context() }

// commit passes a copy of the steps to the engine's Commit, and overwrites the copy afterwards. If
// the engine wrongly retains one of the slices, later reads then return wrong data and fail the
// test.
func (s *subject) commit(steps ...engine.Step) []engine.Result {
	s.t.Helper()
	out, err := commit(s.ctx(), s.e, steps)
	require.NoError(s.t, err)
	return out
}

func commit(ctx context.Context, e engine.Engine, steps []engine.Step) ([]engine.Result, error) {
	lent := make([]engine.Step, len(steps))
	for i := range steps {
		lent[i] = cloneStep(steps[i])
	}
	out := make([]engine.Result, len(steps))
	for i := range out { // The engine must set both fields.
		out[i] = engine.Result{Pos: []uint64{1 << 60}, Err: errors.New("stale result that the engine must overwrite")}
	}
	err := e.Commit(ctx, lent, out)
	for i := range lent {
		overwriteStep(lent[i])
	}
	clear(lent)
	return out, err
}

func cloneStep(step engine.Step) engine.Step {
	writes := slices.Clone(step.Writes)
	for i := range writes {
		w := &writes[i]
		w.Events = slices.Clone(w.Events)
		for j := range w.Events {
			w.Events[j].Bytes = bytes.Clone(w.Events[j].Bytes)
		}
		w.Snapshots = slices.Clone(w.Snapshots)
		for j := range w.Snapshots {
			w.Snapshots[j].Bytes = bytes.Clone(w.Snapshots[j].Bytes)
		}
		w.Restore = slices.Clone(w.Restore)
		for j := range w.Restore {
			w.Restore[j].Bytes = bytes.Clone(w.Restore[j].Bytes)
		}
		w.Head = bytes.Clone(w.Head)
		w.Drop = slices.Clone(w.Drop)
	}
	return engine.Step{Writes: writes}
}

func overwriteStep(step engine.Step) {
	for i := range step.Writes {
		w := &step.Writes[i]
		for j := range w.Events {
			overwrite(w.Events[j].Bytes)
		}
		for j := range w.Snapshots {
			overwrite(w.Snapshots[j].Bytes)
		}
		for j := range w.Restore {
			overwrite(w.Restore[j].Bytes)
		}
		overwrite(w.Head)
		clear(w.Events)
		clear(w.Snapshots)
		clear(w.Restore)
		clear(w.Drop)
	}
	clear(step.Writes)
}

func overwrite(b []byte) {
	for i := range b {
		b[i] ^= 0xA5
	}
}

// store commits each write as a separate step, all in one group, and returns their positions. None
// may be rejected.
func (s *subject) store(writes ...engine.Write) []uint64 {
	s.t.Helper()
	steps := make([]engine.Step, len(writes))
	for i, w := range writes {
		steps[i] = step(w)
	}
	pos := make([]uint64, len(writes))
	for i, r := range s.commit(steps...) {
		require.NoError(s.t, r.Err, "step %d", i)
		require.Len(s.t, r.Pos, 1, "step %d", i)
		pos[i] = r.Pos[0]
	}
	return pos
}

func step(writes ...engine.Write) engine.Step { return engine.Step{Writes: writes} }

// item is a copy of an engine.Item that is valid after the callback and can be
// compared with ==.
type item struct {
	part     engine.Part
	seq, pos uint64
	bytes    string
}

// everything selects all items of a machine.
var everything = engine.LoadRange{Snapshot: engine.EverySnapshot, SnapshotTo: engine.All, Events: true, To: engine.All}

// load calls the engine's Load, and returns the head and the items. It overwrites the head's Bytes
// after copying them, to verify that the engine no longer uses that memory.
func (s *subject) load(machine string, want engine.LoadRange) (engine.Head, []item) {
	s.t.Helper()
	h, items, err := load(s.ctx(), s.e, machine, want)
	require.NoError(s.t, err, "load %.40q %+v", machine, want)
	return h, items
}

func load(ctx context.Context, e engine.Engine, machine string, want engine.LoadRange) (engine.Head, []item, error) {
	var items []item
	h, err := e.Load(ctx, machine, want, collect(&items))
	own := bytes.Clone(h.Bytes)
	overwrite(h.Bytes)
	h.Bytes = own
	return h, items, err
}

// collect returns a callback that appends intact items to a list, and fails at any other.
func collect(items *[]item) func(engine.Item) error {
	return func(it engine.Item) error {
		if it.Err != nil {
			return it.Err
		}
		if it.Last != it.Seq {
			return errors.New("an intact item has a Last that differs from its Seq")
		}
		*items = append(*items, item{it.Part, it.Seq, it.Pos, string(it.Bytes)})
		return nil
	}
}

// heading holds the arguments of one call of Scan's callback.
type heading struct {
	machine string
	head    engine.Head
}

func (s *subject) scan(prefix, after string, limit int) []heading {
	s.t.Helper()
	var got []heading
	err := s.e.Scan(s.ctx(), prefix, after, limit, func(machine string, h engine.Head) error {
		h.Bytes = bytes.Clone(h.Bytes)
		got = append(got, heading{machine, h})
		return h.Err
	})
	require.NoError(s.t, err, "scan prefix %.40q after %.40q limit %d", prefix, after, limit)
	return got
}

// heads returns the heads that Heads delivers.
func (s *subject) heads(machines []string) (got []heading) {
	s.t.Helper()
	asked := slices.Clone(machines)
	err := s.e.Heads(s.ctx(), machines, func(machine string, h engine.Head) error {
		h.Bytes = bytes.Clone(h.Bytes)
		got = append(got, heading{machine, h})
		return h.Err
	})
	require.NoError(s.t, err, "heads of %.40q", machines)
	require.Equal(s.t, asked, machines, "Heads must not modify the caller's keys")
	return got
}

func (s *subject) scanKeys(prefix, after string, limit int) []string {
	s.t.Helper()
	var keys []string
	for _, at := range s.scan(prefix, after, limit) {
		keys = append(keys, at.machine)
	}
	return keys
}

// stored is everything that an engine stores for one machine.
type stored struct {
	head  engine.Head
	items []item
}

// all reads every machine in full.
func (s *subject) all() map[string]stored {
	s.t.Helper()
	all := make(map[string]stored)
	scanned := s.scan("", "", 0)
	require.Equal(s.t, scanned, s.heads(keysOf(scanned)), "the heads of Scan and Heads")
	for _, at := range scanned {
		h, items := s.load(at.machine, everything)
		require.Equal(s.t, at.head, h, "head of %.40q in Scan and Load", at.machine)
		all[at.machine] = stored{h, items}
	}
	return all
}

// checkStop checks that read ends when its callback fails in each of the given calls, and that it
// does not begin with a canceled context or a closed engine.
func (s *subject) checkStop(calls []int, read func(ctx context.Context, call func() error) error) {
	own := errors.New("own")
	failAt := func(ctx context.Context, at int, end error) error {
		n := 0
		defer func() { require.Equal(s.t, at, n) }()
		return read(ctx, func() error {
			if n++; n == at {
				return end
			}
			return nil
		})
	}
	for _, at := range calls {
		require.NoError(s.t, failAt(s.ctx(), at, engine.Stop))
		require.ErrorIs(s.t, failAt(s.ctx(), at, own), own)
	}
	ended, cancel := context.WithCancel(s.ctx())
	cancel()
	require.ErrorIs(s.t, failAt(ended, 0, nil), context.Canceled)
	require.NoError(s.t, s.e.Close())
	require.ErrorIs(s.t, failAt(s.ctx(), 0, nil), engine.ErrClosed)
}
