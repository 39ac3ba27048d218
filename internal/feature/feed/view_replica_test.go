package feed

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
)

// Each call of Copy gets a state of its own. The last one gets the original, and a call beyond the
// announced number gets none.
func TestReplica_LastWatcherTakesTheOriginal(t *testing.T) {
	kind, problems := core.NewKind(&core.KindSpec{
		Name:      "room",
		Given:     reflect.ValueOf(struct{ Events map[string]any }{}),
		StateType: reflect.TypeFor[[]int](),
		Funcs: core.KindFuncs{
			NewState: func() any { return new([]int) },
			ValueOf:  func(st any) any { return st },
		},
	})
	require.Empty(t, problems)
	encoded, err := codec.Marshal(&[]int{7})
	require.NoError(t, err)
	original := &[]int{7}
	for _, s := range []*replicaSource{{kind: kind, state: original}, {kind: kind, encoded: encoded}} {
		const watchers = 3
		for i := 1; i <= watchers; i++ {
			held := s.state
			r, err := s.copy(watchers)
			require.NoError(t, err)
			st := *r.State.(*[]int)
			require.Equal(t, []int{7}, st)
			require.Equal(t, i == watchers, held == r.State)
			st[0] = i
		}
		r, err := s.copy(watchers)
		require.NoError(t, err)
		require.Nil(t, r.State)
	}
}
