package display

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

type lobby struct{ Host netip.Addr }

type joined struct{ From netip.Addr }

func (joined) Apply(*lobby, savepoint.Meta) error { return nil }

func TestReader(t *testing.T) {
	type object = map[string]any
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	r, address := NewReader(db), []byte{10, 0, 0, 1}
	state := func(version savepoint.Version, doc any) any {
		return r.Stored(t.Context(), "lobby", record.Replaced, version, doc)
	}
	assert.Equal(t, object{"Host": address}, state(savepoint.V(1, 0, 0), object{"Host": address}), "there is no note yet")

	s, err := savepoint.Register(db, savepoint.Kind[lobby]{Name: "lobby", Events: savepoint.Events[lobby]{"joined": joined{}}, Unrecorded: true})
	require.NoError(t, err)
	_, err = s.Append(t.Context(), "a", joined{})
	require.NoError(t, err)
	r.Forget()
	assert.Equal(t, object{"Host": "10.0.0.1"}, state(savepoint.V(1, 0, 0), object{"Host": address}))

	// If a state is stored as an earlier state plus events, each part has its own version.
	tail := func(v any) any {
		records := []any{object{"event": "joined", "version": "1.0.0", "data": object{"From": v}}, object{"event": "_marked"}}
		inner := object{"version": "1.0.0", "state": object{"Host": v}, "records": records}
		return object{"_tail": object{"version": "2.0.0", "_tail": inner, "records": records}}
	}
	stored := tail(address)
	assert.Equal(t, tail("10.0.0.1"), state(savepoint.V(3, 0, 0), stored))
	assert.Equal(t, tail(address), stored, "the document was modified")
}
