package stateless_test

import (
	"context"
	"errors"
	"testing"

	lib "github.com/qmuntal/stateless"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/adapter/stateless"
)

func TestMachine_RefusedTrigger(t *testing.T) {
	s := inMemory(t)
	m := s.Machine("c-1")
	m.Configure("A").Permit("go", "B", func(context.Context, ...any) bool { return false })
	assert.ErrorContains(t, m.Fire("go"), "guard")
	err := m.Fire("unknown")
	assert.ErrorContains(t, err, "No valid leaving transitions")
	for _, err := range []error{err, m.Fire("go")} {
		no, ok := errors.AsType[*savepoint.RefusedError](err)
		require.True(t, ok)
		assert.Equal(t, err.Error(), no.Why.Error())
		assert.ErrorIs(t, err, savepoint.ErrRefused)
	}
	assert.Equal(t, "A", m.MustState())
	assert.Empty(t, stored(t, s, "c-1"))
}

func TestMachine_TriggersThatChangeNoState(t *testing.T) {
	s := inMemory(t)
	var n notes
	m := s.Machine("c-1")
	m.Configure("A").Ignore("ignored").InternalTransition("inner", n.action("inner"))
	require.NoError(t, m.Fire("ignored"))
	require.NoError(t, m.Fire("inner"))
	assert.Equal(t, []string{"inner"}, n.take())
	assert.Empty(t, stored(t, s, "c-1"))
}

func TestMachine_Substates(t *testing.T) {
	s := inMemory(t)
	for range 2 { // the second time as after a restart
		m := s.Machine("c-1")
		m.Configure("A").Permit("hold", "held")
		m.Configure("connected").Permit("hang up", "A")
		m.Configure("held").SubstateOf("connected").Ignore("hold")
		require.NoError(t, m.Fire("hold"))
		in, err := m.IsInState("connected")
		require.NoError(t, err)
		assert.True(t, in)
		can, err := m.CanFire("hang up")
		require.NoError(t, err)
		assert.True(t, can)
	}
}

// TestStore_History reads the history of a machine with savepoint's Query and At.
func TestStore_History(t *testing.T) {
	s := inMemory(t)
	m := s.Machine("c-1")
	m.Configure("A").Permit("dial", "B")
	m.Configure("B").Permit("hang up", "A")
	require.NoError(t, m.Fire("dial", "bob", 3, struct{ Loud bool }{true}))
	require.NoError(t, m.Fire("hang up"))

	p, err := s.Query(t.Context(), savepoint.Query{From: "A", To: "B"})
	require.NoError(t, err)
	require.Len(t, p.Records, 1)
	assert.Equal(t, stateless.Fired{Trigger: "dial", To: "B", Args: []any{"bob", int64(3), map[string]any{"Loud": true}}}, p.Records[0].Event)

	at, err := s.At(t.Context(), "c-1", savepoint.AtSeq(1))
	require.NoError(t, err)
	assert.Equal(t, "B", at.Value.State)
	assert.Equal(t, "B", at.Phase)
}

func TestMachine_ArgumentThatCannotBeStored(t *testing.T) {
	s := inMemory(t)
	m := s.Machine("c-1")
	m.Configure("A").Permit("go", "B")
	err := m.Fire("go", "bob", make(chan int))
	assert.ErrorIs(t, err, savepoint.ErrBadEvent)
	assert.ErrorContains(t, err, "Args[1]")
	assert.ErrorIs(t, m.Fire("go", struct{ Seen, hidden int }{1, 2}), savepoint.ErrBadEvent)
	assert.Equal(t, "A", m.MustState())
}

func TestMachine_FireOfTheStateMachine(t *testing.T) {
	s := inMemory(t)
	m := s.Machine("c-1")
	m.Configure("A").Permit("go", "B")
	assert.ErrorContains(t, m.StateMachine.Fire("go"), "call Fire or FireCtx of the Machine itself")
	assert.Equal(t, "A", m.MustState())
}

// TestMachine_DeletedMachine checks that a deleted machine starts again in the initial state.
func TestMachine_DeletedMachine(t *testing.T) {
	s := inMemory(t)
	m := s.Machine("c-1")
	m.Configure("A").Permit("go", "B")
	require.NoError(t, m.Fire("go"))
	_, err := s.Delete(t.Context(), "c-1")
	require.NoError(t, err)
	assert.Equal(t, "A", m.MustState())
	require.NoError(t, m.Fire("go"))
}

func TestMachine_Graph(t *testing.T) {
	m := inMemory(t).Machine("c-1")
	m.Configure("A").Permit("go", "B")
	assert.Contains(t, m.ToGraph(), "entry / storeTransition")
}

var _ = []machine{(*lib.StateMachine)(nil), (*stateless.Machine)(nil)}
