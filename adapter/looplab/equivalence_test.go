package looplab_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/liap-tui/savepoint/internal/test/long"

	"github.com/looplab/fsm"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestFSM_DoesWhatTheLibraryDoes fires the same random events at a stored FSM and at a plain one
// from the library. Both must run the same callbacks, return the same errors and reach the same
// states.
func TestFSM_DoesWhatTheLibraryDoes(t *testing.T) {
	events := fsm.Events{
		{Name: "go", Src: []string{"closed", "A"}, Dst: "B"},
		{Name: "go", Src: []string{"B", "C"}, Dst: "A"},
		{Name: "stay", Src: []string{"A", "B", "C"}, Dst: "A"},
		{Name: "chain", Src: []string{"A", "B"}, Dst: "C"},
		{Name: "on", Src: []string{"C"}, Dst: "B"},
		{Name: "never", Src: []string{"A", "B"}, Dst: "C"},
		{Name: "locked", Src: []string{"A"}, Dst: "C"},
		{Name: "complain", Src: []string{"A"}, Dst: "B"},
	}
	callbacks := func(n *notes) fsm.Callbacks {
		all := fsm.Callbacks{
			"before_never": func(_ context.Context, e *fsm.Event) { e.Cancel(errors.New("never")) },
			"leave_A": func(_ context.Context, e *fsm.Event) {
				n.add("leave_A")
				if e.Event == "locked" {
					e.Cancel()
				}
			},
			"before_complain": func(_ context.Context, e *fsm.Event) { e.Err = errors.New("a complaint") },
			"enter_C": func(ctx context.Context, e *fsm.Event) {
				n.add("enter_C")
				if e.Event == "chain" && len(e.Args) > 0 {
					e.Err = e.FSM.Event(ctx, "on")
				}
			},
			"leave_state": func(_ context.Context, e *fsm.Event) {
				n.add("leave_state")
				if len(e.Args) == 2 {
					e.Cancel(errors.New("two arguments"))
				}
			},
		}
		for _, name := range []string{"before_event", "enter_state", "after_go", "after_event", "B"} {
			all[name] = n.callback(name)
		}
		return all
	}

	seed := long.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	s := inMemory(t)
	var got, want notes
	ours, err := s.FSM(t.Context(), "d-1", events, callbacks(&got))
	require.NoError(t, err)
	theirs := fsm.NewFSM("closed", events, callbacks(&want))
	for i := range 3000 {
		if i%100 == 99 { // as after a restart
			ours, err = s.FSM(t.Context(), "d-1", events, callbacks(&got))
			require.NoError(t, err)
		}
		name := append(events, fsm.EventDesc{Name: "unknown"})[r.IntN(len(events)+1)].Name
		args := []any{1, 2, 3}[:r.IntN(4)]
		before, wantErr := theirs.Current(), theirs.Event(t.Context(), name, args...)
		err := ours.Event(t.Context(), name, args...)
		require.Equal(t, wantErr, err, "%s in %s", name, before)
		require.Equal(t, want.take(), got.take(), "%s in %s", name, before)
		require.Equal(t, theirs.Current(), ours.Current(), "%s in %s", name, before)
	}
	assert.NotEmpty(t, stored(t, s))
}
