package recorded_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

type (
	// A chest starts empty, so its first snapshot does not show how a T is encoded.
	chest[T any]  struct{ Items []T }
	stowed[T any] struct{}
)

func (stowed[T]) Apply(c *chest[T], _ savepoint.Meta) error {
	c.Items = append(c.Items, *new(T))
	return nil
}

func registerChests[T any](s *studio) *savepoint.Store[chest[T]] {
	chests, err := savepoint.Register(s.DB(), savepoint.Kind[chest[T]]{
		Name: "chest", Events: savepoint.Events[chest[T]]{"stowed": stowed[T]{}}, Unrecorded: true,
	})
	require.NoError(s.t, err)
	return chests
}

// The digest has then omitted a field, although the state's type has no omitempty anymore.
func TestUnrecorded_RemovedOmitEmpty(t *testing.T) {
	s := newStudio(t).deploy(0)
	_, err := registerChests[taggedPurse](s).Append(t.Context(), "c", stowed[taggedPurse]{})
	require.NoError(t, err)
	for range 2 {
		st, err := registerChests[plainPurse](s.crash().deploy(0)).Load(t.Context(), "c")
		require.NoError(t, err)
		require.Len(t, st.Value.Items, 1)
	}
}
