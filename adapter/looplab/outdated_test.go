package looplab_test

import (
	"context"
	"math"
	"testing"

	"github.com/looplab/fsm"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/adapter/looplab"
)

// TestFSM_OutdatedMetadata fires an event at an FSM whose state is current, but whose metadata
// another FSM has changed.
func TestFSM_OutdatedMetadata(t *testing.T) {
	counting := fsm.Callbacks{"before_event": func(_ context.Context, e *fsm.Event) {
		v, _ := e.FSM.Metadata("events")
		n, _ := v.(int64)
		e.FSM.SetMetadata("events", n+1)
	}}
	for name, c := range map[string]struct {
		first  []string // the events of the other FSM
		second string
		keys   []string
	}{
		"a transition":            {[]string{"knock", "knock"}, "open", []string{"events"}},
		"metadata alone":          {[]string{"knock", "knock"}, "knock", []string{"events"}},
		"back in the same state":  {[]string{"open", "close"}, "open", []string{"events"}},
		"a key that is not known": {[]string{"knock", "knock"}, "open", nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := inMemory(t)
			first, second := door(t, s, counting, "events"), door(t, s, counting, c.keys...)
			for _, event := range c.first {
				require.NotErrorIs(t, first.Event(t.Context(), event), savepoint.ErrConflict)
			}
			err := second.Event(t.Context(), c.second)
			assert.ErrorIs(t, err, savepoint.ErrConflict)
			assert.ErrorContains(t, err, "get a new FSM from the Store")
			assert.Equal(t, "closed", second.Current())
			assert.Len(t, stored(t, s), 2)

			fresh := door(t, s, counting)
			require.NoError(t, fresh.Event(t.Context(), "open"))
			n, _ := fresh.Metadata("events")
			assert.Equal(t, int64(3), n)
		})
	}
}

// TestFSM_UnusualMetadata checks that no value makes an FSM conflict with its own writes.
func TestFSM_UnusualMetadata(t *testing.T) {
	for _, value := range []any{math.NaN(), math.Copysign(0, -1), math.Inf(1), 2.0, int64(2), "", "\xff"} {
		s := inFile(t)
		_, err := s.Append(t.Context(), "d-1", looplab.Noted{Metadata: map[string]any{"v": []any{"a list"}}})
		require.NoError(t, err)
		d := door(t, s, nil)
		d.SetMetadata("v", value)
		require.NoError(t, d.Event(t.Context(), "open"), "%#v", value)
		require.NoError(t, d.Event(t.Context(), "close"), "%#v", value)
		require.NoError(t, door(t, s, nil).Event(t.Context(), "open"), "%#v", value)
		assert.Len(t, stored(t, s), 4, "%#v", value)
	}
}
