package boundary_test

import (
	"bytes"
	"encoding/gob"
	"iter"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// openUnregistered returns a database that has the machine of openRooms, but not its kind.
func openUnregistered(t *testing.T) *savepoint.DB {
	path := dbtest.NewPath(t)
	require.NoError(t, openRooms(t, path, savepoint.Options{}).DB().Close())
	return dbtest.Open(t, path, nil)
}

func TestDoc_NameInGob(t *testing.T) {
	gob.Register(savepoint.Doc{})
	var b bytes.Buffer
	require.NoError(t, gob.NewEncoder(&b).Encode([]any{savepoint.Doc{}}))
	assert.Contains(t, b.String(), "github.com/liap-tui/savepoint.Doc")
}

func TestDoc_EventOfUnregisteredKind(t *testing.T) {
	db := openUnregistered(t)
	for name, records := range map[string]iter.Seq2[savepoint.AnyRecord, error]{
		"Events": db.Events(t.Context(), "room", "a", savepoint.EventRange{}),
		"Feed":   db.Feed(t.Context(), 0),
	} {
		next, stop := iter.Pull2(records)
		rec, err, _ := next()
		stop()
		require.NoError(t, err, name)
		require.IsType(t, savepoint.Doc{}, rec.Event, name)
		assert.Equal(t, started.Update, rec.Event.(savepoint.Doc)["Update"], "a nested map is not a Doc")
	}
}

func TestDoc_QueryByAction(t *testing.T) {
	db := openUnregistered(t)
	for action, want := range map[string]int{"start": 1, "stop": 0} {
		page, err := db.Query(t.Context(), savepoint.Query{Action: action})
		require.NoError(t, err)
		assert.Len(t, page.Records, want, action)
	}
}

type spell struct{ Damage int64 }

func init() { savepoint.RegisterType("spell", spell{}) }

// plainMap is like a Doc, except that the library does not know it.
type plainMap map[string]any

// saveAndLoad stores value in a state of type S, and returns what comes back.
func saveAndLoad[S ~map[string]any](t *testing.T, value any) (loaded any, err error) {
	s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, savepoint.Kind[S]{Name: "map"})
	if _, err := s.Save(t.Context(), "a", S{"x": value}); err != nil {
		return nil, err
	}
	return dbtest.Load(t, s, "a").Value["x"], nil
}

func TestDoc_IgnoresRegisteredTypes(t *testing.T) {
	tagged := map[string]any{"$type": "spell", "$value": map[string]any{"Damage": int64(3)}}
	got, _ := saveAndLoad[plainMap](t, tagged)
	require.Equal(t, spell{3}, got)
	got, _ = saveAndLoad[savepoint.Doc](t, tagged)
	assert.Equal(t, tagged, got)
}

func TestDoc_IsNotAudited(t *testing.T) {
	type unregistered struct{ Damage int }
	_, err := saveAndLoad[plainMap](t, unregistered{3})
	require.ErrorContains(t, err, "RegisterType")
	got, err := saveAndLoad[savepoint.Doc](t, unregistered{3})
	require.NoError(t, err)
	assert.Equal(t, map[string]any{"Damage": int64(3)}, got)
}
