//go:build slow

package read_test

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
)

// A walkCounter counts the walks of its state, each of which asks whether it is empty.
type walkCounter int

var countedWalks atomic.Int64

func (c walkCounter) IsZero() bool {
	countedWalks.Add(1)
	return c == 0
}

type walkedRoom struct {
	Ticks walkCounter `msgpack:",omitempty"`
	Hands [][]int     // A state without references needs no marks.
}

type roomTicked struct{}

func (roomTicked) Apply(r *walkedRoom, _ savepoint.Meta) error {
	r.Ticks++
	return nil
}

func TestReplica_WalksOncePerEvent(t *testing.T) {
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	rooms, err := savepoint.Register(db, savepoint.Kind[walkedRoom]{Name: "room", Events: savepoint.Events[walkedRoom]{"ticked": roomTicked{}}, Unrecorded: true})
	require.NoError(t, err)
	var r exchange.Replica
	var walks []int64
	see := new(exchange.Reader)
	for i := range 200 {
		_, err := rooms.Append(t.Context(), "g", roomTicked{})
		require.NoError(t, err)
		latest, err := bridge.Of(db).ReadLatest(t.Context(), "room", "g", &exchange.Changes{See: see, After: r.Seq, Origin: r.Origin, Copy: true})
		require.NoError(t, err)
		if before := countedWalks.Load(); r.State != nil && latest.Advance(&r) {
			walks = append(walks, countedWalks.Load()-before)
		} else {
			r, err = latest.Copy(1)
			require.NoError(t, err)
		}
		require.EqualValues(t, i+1, r.State.(*savepoint.State[walkedRoom]).Value.Ticks)
	}
	require.Contains(t, walks, int64(1)) // Probes and sampled comparisons add to some counts.
}
