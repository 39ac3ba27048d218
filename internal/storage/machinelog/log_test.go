package machinelog

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

var key = record.MachineKey("game", "g")

func snapshotOf(seq uint64) []byte {
	return (&record.Snapshot{Kind: "game", ID: "g", Seq: seq, State: []byte{byte(seq)}}).Append(nil, key)
}

// harmed is an engine that reports record 7 as corrupt, and also the head if head is set.
type harmed struct {
	Source
	head bool
}

func (h harmed) Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error) {
	head, err := h.Source.Load(ctx, machine, want, func(it engine.Item) error {
		if it.Seq == 7 {
			it.Bytes, it.Err = nil, &engine.Damage{Part: "event", Seq: 7}
		}
		return fn(it)
	})
	if err == nil && h.head {
		err = &engine.Damage{Part: "head"}
	}
	return head, err
}

// worn returns a log with records 1, 2 and 6 to 9. Record 7 is corrupt, and record 8 is not a valid
// envelope. The snapshot stored at seq 6 is a copy of the one at seq 2.
func worn(t *testing.T, head bool) Log {
	eng, at := memory.New(), uint64(0)
	for _, seq := range []uint64{1, 2, 6, 7, 8, 9} {
		env := record.Envelope{Name: "moved", Payload: []byte{byte(seq)}}
		if seq == 1 {
			env.Revision, env.RevisionName = 1, "first"
		}
		w := engine.Write{Machine: key, Expect: at, Seq: seq, Events: []engine.Event{{Bytes: env.Append(nil)}}}
		switch seq {
		case 2, 6:
			w.Snapshots = []engine.Snapshot{{Seq: seq, Bytes: snapshotOf(2)}}
		case 8:
			w.Events[0].Bytes = []byte{0}
		}
		out := make([]engine.Result, 1)
		require.NoError(t, eng.Commit(t.Context(), []engine.Step{{Writes: []engine.Write{w}}}, out))
		require.NoError(t, out[0].Err)
		at = seq
	}
	return Log{harmed{eng, head}, key}
}

// told returns a walk as a string, in which s2 is a snapshot, 3-5? is a range of missing records,
// 7! is unreadable, and (4) was discarded.
func told(t *testing.T, l Log, r Range) string {
	var all []string
	_, err := l.Walk(t.Context(), r, func(e *Entry) error {
		text := fmt.Sprint(e.Seq)
		if e.Missing() {
			text += fmt.Sprintf("-%d?", e.Last)
		} else if e.Err != nil {
			text += "!"
		}
		if e.IsSnapshot {
			text = "s" + text
		}
		if e.GivenUp {
			text = "(" + text + ")"
		}
		assert.Equal(t, e.Err == nil && !r.raw, e.Record != nil || e.Snapshot != nil, text)
		all = append(all, text)
		return nil
	})
	require.NoError(t, err)
	return strings.Join(all, " ")
}

func TestWalk(t *testing.T) {
	l, gaps := worn(t, false), record.Gaps{{From: 4, To: 4}, {From: 9, To: 10}}
	for want, r := range map[string]Range{
		"":                      {},
		"s2 s6! 1 2 6 7! 8! 9":  Snapshots(engine.All).AndRecords(engine.All),
		"s2 s6 1 2 6 7! 8 9":    Snapshots(engine.All).AndRecords(engine.All).Raw(),
		"s2 3-5? 6 7! 8! 9":     NewestSnapshot(5).AndRecords(11).Consecutive(),
		"5-5? 6 7! 8! 9 10-11?": Records(4, 11).Complete(),
		"9":                     Records(8, engine.All).Complete(),
		"9 8! 7! 6 4-5?":        Records(3, engine.All).Complete().Backward(true),
		"1 2":                   Records(0, 11).Complete().Limit(2),
		"2 3-3? (4-4?) 5-5? 6 7! 8! (9) (10-10?) 11-11?": Records(1, 11).Complete().Gaps(gaps),
		"11-11? (10-10?) (9) 8! 7! 6 5-5? (4-4?) 3-3? 2": Records(1, 11).Complete().Gaps(gaps).Backward(true),
	} {
		assert.Equal(t, want, told(t, l, r))
	}
}

func TestWalk_DamagedHead(t *testing.T) {
	l, stop := worn(t, true), func(*Entry) error { return engine.Stop }
	_, err := l.Walk(t.Context(), Records(0, 9), stop)
	require.ErrorIs(t, err, engine.ErrDamaged)
	head, err := l.Walk(t.Context(), Records(0, 9).DespiteHead(), stop)
	require.NoError(t, err)
	require.ErrorIs(t, head.Err, engine.ErrDamaged)
	_, err = l.Walk(t.Context(), Records(0, 9).DespiteHead(), func(e *Entry) error { return e.Err })
	require.ErrorIs(t, err, engine.ErrDamaged, "the damage of a record is not taken for the head's")
	end, err := l.End(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 9, end)
}

// A walk reuses one envelope for all records, so no field may carry over from the previous record.
func TestWalk_NothingStaysOfTheRecordBefore(t *testing.T) {
	var kept []record.Envelope
	_, err := worn(t, false).Walk(t.Context(), Records(0, 2), func(e *Entry) error {
		kept = append(kept, e.KeepRecord())
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, []record.Envelope{{Name: "moved", Revision: 1, RevisionName: "first", Payload: []byte{1}}, {Name: "moved", Payload: []byte{2}}}, kept)
}

func TestPaged_ReadsAsTheEngine(t *testing.T) {
	l, r := worn(t, false), Records(0, 11).Complete()
	for n := 1; n < 8; n++ {
		pauses := 0
		assert.Equal(t, told(t, l, r), told(t, l.Paged(n, func() error { pauses++; return nil }), r))
		assert.Equal(t, 6/n+1, pauses)
	}
}

func TestCopy_ReadsAsTheEngine(t *testing.T) {
	ctx, l := t.Context(), worn(t, false)
	c, err := l.Copy(ctx, Snapshots(2).AndRecords(6))
	require.NoError(t, err)
	copied := Log{c, key}
	for _, r := range []Range{Snapshots(5).AndRecords(6), NewestSnapshot(5).AndRecords(6).Complete(), Records(1, 4).Complete()} {
		assert.Equal(t, told(t, l, r), told(t, copied, r))
	}
	_, err = l.Copy(ctx, Records(0, 9))
	require.ErrorIs(t, err, engine.ErrDamaged)
	_, err = copied.Snapshot(ctx, 1)
	require.ErrorContains(t, err, "after the requested point")
	slices.Reverse(c.Records)
	_, err = copied.Copy(ctx, Records(0, 9))
	require.ErrorContains(t, err, "record 2 is out of order: it follows record 6")
}
