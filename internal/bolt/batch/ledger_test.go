package batch

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
)

// TestLedger_RefusedStepChangesNothing checks that a step that is rejected because of one of its
// writes leaves the counters and the heads of all its machines unchanged.
func TestLedger_RefusedStepChangesNothing(t *testing.T) {
	write := func(machine string, expect uint64, events int) engine.Write {
		return engine.Write{Machine: machine, Expect: expect, Seq: expect + uint64(events), Events: slices.Repeat([]engine.Event{{Bytes: []byte("e")}}, events)}
	}
	l := Ledger{opt: &Options{}}
	l.begin(layout.Counters{Number: 7, Pos: 40, Machines: 2})
	for _, key := range []string{"a", "b"} {
		m := l.newMachine(key)
		l.machines[key] = m
		m.exists = true
		m.stored = true
		m.head = layout.Head{Number: 5, Seq: 3, Pos: 9}
		m.before = m.head
	}
	var conflict *engine.Conflict
	bad := engine.Step{Writes: []engine.Write{write("a", 3, 2), write("b", 4, 1)}}
	require.ErrorAs(t, l.take(&bad), &conflict)
	require.Equal(t, engine.Conflict{Machine: "b", Want: 4, Have: 3}, *conflict)
	require.Equal(t, layout.Counters{Number: 7, Pos: 40, Machines: 2}, l.Counters)
	require.False(t, l.Dirty)
	for _, m := range l.touched {
		require.Equal(t, m.before, m.head)
		require.False(t, m.changed)
	}
	good := engine.Step{Writes: []engine.Write{write("a", 3, 2), write("b", 3, 1)}}
	require.NoError(t, l.take(&good))
	require.Equal(t, []uint64{42, 43}, l.positions(&good))
	require.Equal(t, layout.Counters{Number: 7, Pos: 43, Machines: 2}, l.Counters)
	after := engine.Step{Writes: []engine.Write{write("a", 5, 1)}}
	require.NoError(t, l.take(&after), "it is checked against what the step before left")
}
