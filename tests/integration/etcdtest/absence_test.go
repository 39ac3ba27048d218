package etcdtest

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// A DB.Update may find more games absent than an etcd transaction has operations.
func TestAbsence_Many(t *testing.T) {
	t.Parallel()
	db, err := savepoint.Open("shard", &savepoint.Options{Engine: openOn(t, connect(t, single.addr), sharedShard()), Shared: true})
	require.NoError(t, err)
	defer db.Close()
	rooms, err := savepoint.Register(db, savepoint.Kind[room]{Name: "room", Events: savepoint.Events[room]{"moved": moved{}}, Unrecorded: true})
	require.NoError(t, err)
	require.NoError(t, db.Update(t.Context(), func(tx *savepoint.Tx) (err error) {
		var last *savepoint.Machine[room]
		for i := range 150 {
			if last, err = rooms.In(tx, fmt.Sprint(i)); err != nil {
				return err
			}
		}
		return last.Append(moved{"move"})
	}))
	state, err := rooms.Load(t.Context(), "149")
	require.NoError(t, err)
	require.Equal(t, []string{"move"}, state.Value.Moves)
}
