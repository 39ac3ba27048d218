//go:build slow

package inspect_test

import (
	"net/http"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
)

// doubleBet is Bet with a changed rule.
type doubleBet Bet

func (e doubleBet) Apply(t *Table, m savepoint.Meta) error { return Bet{2 * e.Chips}.Apply(t, m) }

func TestMachine_ChangedRule(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	db, s := tablesIn(t, path)
	bet(t, s, "a", 3)
	require.NoError(t, db.Close())

	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	defer db.Close()
	s, err = savepoint.Register(db, savepoint.Kind[Table]{
		ReplaysFrom: savepoint.V(1, 1, 0),
		Name:        "tables", Version: savepoint.V(1, 1, 0), Events: savepoint.Events[Table]{"bet": doubleBet{}}, Unrecorded: true,
		Phase: func(t *Table) string { return t.Phase },
	})
	require.NoError(t, err)
	_, err = s.Append(t.Context(), "a", doubleBet{1})
	require.NoError(t, err)
	h := inspect.Handler(db, inspect.Options{})
	states := func(at string) []moment {
		return decodeResponse[struct{ States []moment }](t, get(h, "states", "kind", "tables", "id", "a", "at", at, "n", "9")).States
	}

	assert.Len(t, states("0"), 1, "the list ends before a refused state")
	refused := states("2")
	require.Len(t, refused, 1)
	assert.Contains(t, refused[0].Problem, "rules")
	assert.Zero(t, refused[0].State)
	assert.Equal(t, "player 1", refused[0].Record.Actor)
	stored := states("3")
	require.Len(t, stored, 2)
	assert.Equal(t, []int{6, 8}, []int{stored[0].State.Pot, stored[1].State.Pot})

	for _, parameter := range []string{"at", "from"} {
		w := get(h, "machine", "kind", "tables", "id", "a", parameter, "2")
		assert.Equal(t, http.StatusNotFound, w.Code)
		assert.Contains(t, w.Body.String(), "rules")
	}

	type finding struct{ To, Unread int }
	found := decodeResponse[finding](t, get(h, "find", "kind", "tables", "id", "a", "where", "Pot>0"))
	assert.Equal(t, finding{To: 4, Unread: 2}, found)
}
