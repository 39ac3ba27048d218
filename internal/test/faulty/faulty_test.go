package faulty_test

import (
	"reflect"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
)

// step appends one event to a machine at seq.
func step(machine string, seq uint64) engine.Step {
	return engine.Step{Writes: []engine.Write{{
		Machine: machine, Expect: seq, Seq: seq + 1, Head: []byte("head"), Events: []engine.Event{{Bytes: []byte("event")}},
	}}}
}

func commit(t *testing.T, e engine.Engine, steps ...engine.Step) ([]engine.Result, error) {
	out := make([]engine.Result, len(steps))
	return out, e.Commit(t.Context(), steps, out)
}

// load returns the seq of a machine's head, and the seqs of its events.
func load(t *testing.T, e engine.Engine, machine string) (head uint64, events []uint64, err error) {
	h, err := e.Load(t.Context(), machine, engine.LoadRange{Events: true, To: engine.All}, func(it engine.Item) error {
		events = append(events, it.Seq)
		return nil
	})
	return h.Seq, events, err
}

func stored(t *testing.T, e *faulty.Engine, machine string) uint64 {
	t.Helper()
	head, _, err := load(t, e.Inner, machine)
	require.NoError(t, err)
	return head
}

func methods(t reflect.Type) (names []string) {
	for i := range t.NumMethod() {
		names = append(names, t.Method(i).Name)
	}
	return names
}

func TestMethodSets(t *testing.T) {
	own := []string{"Commits", "Inject", "Overlaps"}
	assert.ElementsMatch(t, append(methods(reflect.TypeFor[engine.Engine]()), own...), methods(reflect.TypeFor[*faulty.Engine]()))
	assert.ElementsMatch(t, append(methods(reflect.TypeFor[*memory.Engine]()), own...), methods(reflect.TypeFor[*faulty.Memory]()))
}

func TestInject(t *testing.T) {
	var order string
	mark := func(s string) faulty.Fault { return faulty.BeforeCommit(func() { order += s }) }
	e := faulty.New(mark("a"))
	heal := e.Inject(mark("b"), mark("c"))
	e.Inject(mark("d"), faulty.NextCommit(func(c faulty.Commit) error { order += "!"; return c.Run() }))
	for seq := range uint64(3) {
		_, err := commit(t, e, step("m", seq))
		require.NoError(t, err)
		heal()
	}
	assert.Equal(t, "abcd!adad", order)
	assert.EqualValues(t, 3, stored(t, e, "m"))
	assert.Equal(t, 3, e.Commits())
	assert.Empty(t, e.Overlaps())
}

func TestBefore(t *testing.T) {
	var seen string
	ctx, e := t.Context(), faulty.NewMemory(faulty.Fault{Before: func(c faulty.Call) error {
		seen = c.Method
		return faulty.ErrDisk
	}})
	second := func(_ any, err error) error { return err }
	for method, call := range map[string]func() error{
		"Commit":   func() error { return e.Commit(ctx, nil, nil) },
		"Load":     func() error { return second(e.Load(ctx, "m", engine.LoadRange{}, nil)) },
		"Scan":     func() error { return e.Scan(ctx, "", "", 0, nil) },
		"Note":     func() error { return second(e.Note(ctx, "n")) },
		"SetNote":  func() error { return e.SetNote(ctx, "n", nil) },
		"SwapNote": func() error { return second(e.SwapNote(ctx, "n", nil, nil)) },
		"Size":     func() error { return second(e.Size(ctx)) },
		"Heads":    func() error { return e.Heads(ctx, nil, nil) },
		"Changes":  func() error { return second(e.Changes(ctx, "", "")) },
		"Feed":     func() error { return second(e.Feed(ctx, 0, 0, nil)) },
		"History":  func() error { return second(e.History(ctx)) },
		"Query":    func() error { return e.Query(ctx, engine.Query{}, nil) },
	} {
		assert.ErrorIs(t, call(), faulty.ErrDisk, method)
		assert.Equal(t, method, seen)
	}
}

func TestFailedCommits(t *testing.T) {
	for want, fault := range []faulty.Fault{faulty.FailCommits(faulty.ErrDisk), faulty.FailAfterStoring(faulty.ErrDisk)} {
		e := faulty.New(fault)
		_, err := commit(t, e, step("m", 0))
		assert.ErrorIs(t, err, faulty.ErrDisk)
		assert.EqualValues(t, want, stored(t, e, "m"))
	}
}

func TestRejectSteps(t *testing.T) {
	e := faulty.New(faulty.RejectSteps(func(_, i int, _ engine.Step) error {
		return []error{faulty.ErrDisk, nil, nil}[i]
	}))
	out, err := commit(t, e, step("a", 0), step("b", 0), step("a", 0))
	require.NoError(t, err)
	assert.ErrorIs(t, out[0].Err, faulty.ErrDisk)
	assert.Equal(t, engine.Result{Pos: []uint64{1}}, out[1])
	assert.ErrorAs(t, out[2].Err, new(*engine.Conflict))
	assert.Zero(t, stored(t, e, "a"))
}

func TestCorruption(t *testing.T) {
	e := faulty.New(faulty.ChangeItems(func(_ string, it *engine.Item) bool {
		it.Seq *= 10
		return it.Seq == 20
	}))
	_, err := commit(t, e, step("m", 0), step("m", 1), step("m", 2))
	require.NoError(t, err)
	_, events, err := load(t, e, "m")
	require.NoError(t, err)
	assert.Equal(t, []uint64{10, 30}, events)

	e.Inject(faulty.CorruptHeads(func(string) error { return faulty.ErrDisk }))
	_, _, err = load(t, e, "m")
	assert.ErrorIs(t, err, engine.ErrDamaged)
}

func TestKeepOpen(t *testing.T) {
	e := faulty.New()
	heal := e.Inject(faulty.KeepOpen())
	require.NoError(t, e.Close())
	assert.NoError(t, e.SetNote(t.Context(), "n", nil))
	heal()
	require.NoError(t, e.Close())
	assert.Error(t, e.SetNote(t.Context(), "n", nil))
}

// TestRunningCommit checks that a commit keeps the faults that it began with, and that a write
// during it is reported.
func TestRunningCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, gate := faulty.New(), make(chan struct{})
		heal := e.Inject(faulty.Gate(gate), faulty.FailCommits(faulty.ErrDisk))
		var wg sync.WaitGroup
		wg.Go(func() {
			_, err := commit(t, e, step("m", 0))
			assert.ErrorIs(t, err, faulty.ErrDisk)
		})
		synctest.Wait()
		heal()
		assert.NoError(t, e.SetNote(t.Context(), "n", nil))
		close(gate)
		wg.Wait()
		assert.Equal(t, []string{"SetNote while another write runs"}, e.Overlaps())
	})
}
