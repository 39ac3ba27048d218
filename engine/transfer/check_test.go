package transfer

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

var lastToken atomic.Uint64

// change adds n records to a machine, or purges it if n is negative.
func change(t *testing.T, e Source, machine string, n int) {
	t.Helper()
	h, err := e.Load(t.Context(), machine, engine.LoadRange{}, nil)
	require.NoError(t, err)
	w := engine.Write{Machine: machine, Expect: h.Seq, Seq: h.Seq + uint64(max(n, 0)), Purge: n < 0}
	binary.BigEndian.PutUint64(w.Token[:], lastToken.Add(1))
	for range n {
		w.Events = append(w.Events, engine.Event{Bytes: w.Token[:]})
	}
	out := make([]engine.Result, 1)
	require.NoError(t, e.Commit(t.Context(), []engine.Step{{Writes: []engine.Write{w}}}, out))
	require.NoError(t, out[0].Err)
}

func played(t *testing.T) *memory.Engine {
	e := memory.New()
	change(t, e, "a", 2)
	change(t, e, "b", 3)
	require.NoError(t, e.SetNote(t.Context(), record.NoteFeed+"prizes", []byte{1}))
	return e
}

func digestOf(t *testing.T, e Source) [32]byte {
	sum, err := Digest(t.Context(), e)
	require.NoError(t, err)
	return sum
}

func requireCopied(t *testing.T, from Source, to Target) {
	t.Helper()
	_, err := Copy(t.Context(), from, to, nil)
	require.NoError(t, err)
	require.Equal(t, digestOf(t, from), digestOf(t, to))
}

func requireRejected(t *testing.T, from Source, to Target) {
	t.Helper()
	before := digestOf(t, to)
	_, err := Copy(t.Context(), from, to, nil)
	require.ErrorIs(t, err, ErrNotCopy)
	require.ErrorContains(t, err, "transfer.Overwrite")
	require.ErrorIs(t, Check(t.Context(), from, to), ErrNotCopy)
	require.Equal(t, before, digestOf(t, to))
}

func TestCopy_ModifiedTarget(t *testing.T) {
	for _, test := range []struct {
		name         string
		modify       func(*testing.T, Target)
		needsReceipt bool // the change leaves no trace in the records
	}{
		{"move", func(t *testing.T, to Target) { change(t, to, "a", 1) }, false},
		{"new machine", func(t *testing.T, to Target) { change(t, to, "c", 1) }, false},
		{"purge", func(t *testing.T, to Target) { change(t, to, "b", -1) }, false},
		{"purge all", func(t *testing.T, to Target) { change(t, to, "a", -1); change(t, to, "b", -1) }, false},
		{"head", func(t *testing.T, to Target) { change(t, to, "b", 0) }, true},
		{"reader", func(t *testing.T, to Target) {
			require.NoError(t, to.SetNote(t.Context(), record.NoteFeed+"prizes", []byte{2, 5}))
		}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			from, to := played(t), memory.New()
			requireCopied(t, from, to)
			test.modify(t, to)
			requireRejected(t, from, to)
			change(t, from, "a", 10)
			requireRejected(t, from, to)
			if !test.needsReceipt {
				require.NoError(t, to.SetNote(t.Context(), record.NoteTransfer, nil))
				requireRejected(t, from, to)
			}
		})
	}
}

func TestCopy_OtherSource(t *testing.T) {
	from, to := played(t), memory.New()
	requireRejected(t, to, from)
	requireRejected(t, played(t), from)
	requireCopied(t, from, to)
	requireRejected(t, to, from)
	requireRejected(t, played(t), to)
	requireRejected(t, memory.New(), to)
}

// Opening a target stores notes, which do not count as its data.
func TestCopy_OpenedTarget(t *testing.T) {
	from, to := played(t), memory.New()
	for range 2 {
		require.NoError(t, to.SetNote(t.Context(), record.NoteDowntime, []byte{1}))
		change(t, from, "a", 1)
		requireCopied(t, from, to)
	}
}

// Release 0.4.0 left no receipt in its copies.
func TestCopy_WithoutReceipt(t *testing.T) {
	from, to := played(t), memory.New()
	requireCopied(t, from, to)
	require.NoError(t, to.SetNote(t.Context(), record.NoteTransfer, nil))
	change(t, from, "a", 1)
	change(t, from, "b", 0)
	change(t, from, "c", 1)
	requireRejected(t, to, from)
	requireCopied(t, from, to)
}

// partial is a target that fails after some steps, even within a commit.
type partial struct {
	Target
	steps int
}

func (p *partial) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	n := min(p.steps, len(steps))
	p.steps -= n
	if err := p.Target.Commit(ctx, steps[:n], out[:n]); err != nil || n == len(steps) {
		return err
	}
	return engine.ErrInDoubt
}

// Wherever a copy is interrupted, the next one tells its writes from an application's.
func TestCopy_InterruptedWithinCommit(t *testing.T) {
	for steps := range 7 {
		for _, modified := range []bool{false, true} {
			t.Run(fmt.Sprint(steps, modified), func(t *testing.T) {
				from, to := played(t), memory.New()
				requireCopied(t, from, to)
				change(t, from, "a", 2)
				change(t, from, "b", -1)
				change(t, from, "c", 2)
				_, err := Copy(t.Context(), from, &partial{to, steps}, nil)
				require.ErrorIs(t, err, engine.ErrInDoubt)
				if modified {
					change(t, to, "a", 0)
					requireRejected(t, from, to)
				} else {
					requireCopied(t, from, to)
				}
			})
		}
	}
}

type rewinding struct{ *memory.Engine }

func (r *rewinding) Rewind(ctx context.Context) error {
	if size, err := r.Size(ctx); err != nil || size.Machines > 0 {
		return engine.ErrUnsupported
	}
	r.Engine = memory.New()
	return nil
}

func TestOverwrite(t *testing.T) {
	from, to := played(t), &rewinding{played(t)}
	change(t, to, "a", 1)
	change(t, to, "c", 1)
	before := digestOf(t, to)
	_, err := Overwrite(t.Context(), from, to.Engine, nil)
	require.ErrorIs(t, err, errPlaces)
	require.Equal(t, before, digestOf(t, to), "a target that cannot be rewound is left unchanged")

	rep, err := Overwrite(t.Context(), from, to, nil)
	require.NoError(t, err)
	require.Equal(t, Report{Machines: 2, Copied: 2, Records: 5, Removed: 1, Notes: 1}, rep)
	change(t, from, "a", 1)
	requireCopied(t, from, to)
}

// busy is a source that is written to right after its heads are read.
type busy struct {
	Source
	write func()
}

func (b busy) Scan(ctx context.Context, prefix, after string, limit int, fn func(string, engine.Head) error) error {
	defer b.write()
	return b.Source.Scan(ctx, prefix, after, limit, fn)
}

func TestCopy_BusySource(t *testing.T) {
	from, to := played(t), &rewinding{memory.New()}
	rep, err := Copy(t.Context(), busy{from, func() { change(t, from, "a", 1) }}, to, nil)
	require.NoError(t, err)
	require.EqualValues(t, 1, rep.Changed)
	requireCopied(t, from, to)
}

// unreadable is a source whose records are corrupt.
type unreadable struct{ Source }

func (unreadable) Load(context.Context, string, engine.LoadRange, func(engine.Item) error) (engine.Head, error) {
	return engine.Head{}, engine.ErrDamaged
}

func TestOverwrite_Fails(t *testing.T) {
	from, to := played(t), &rewinding{played(t)}
	before := digestOf(t, to)
	_, err := Overwrite(t.Context(), unreadable{from}, to, nil)
	require.ErrorIs(t, err, engine.ErrDamaged)
	_, err = Overwrite(t.Context(), from, &partial{to, 0}, nil)
	require.ErrorIs(t, err, engine.ErrInDoubt)
	require.Equal(t, before, digestOf(t, to))
	requireRejected(t, from, to)
}

// inheriting is a target that reports the history which it has inherited.
type inheriting struct {
	Target
	history engine.History
}

func (e *inheriting) Inherit(_ context.Context, h engine.History) error {
	e.history = h
	return nil
}

func (e *inheriting) History(context.Context) (engine.History, error) { return e.history, nil }

func TestCopy_ShardWithoutReceipt(t *testing.T) {
	from, to := played(t), &inheriting{Target: memory.New()}
	requireCopied(t, from, to)
	require.NoError(t, to.SetNote(t.Context(), record.NoteTransfer, nil))
	change(t, from, "a", -1)
	requireRejected(t, to, from)
	requireCopied(t, from, to)
}
