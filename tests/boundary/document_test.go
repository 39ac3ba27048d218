package boundary_test

import (
	"bytes"
	"encoding/gob"
	"iter"
	"log/slog"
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

// saveAndLoad stores value in a state of type S. It returns what comes back, and the log.
func saveAndLoad[S ~map[string]any](t *testing.T, value any) (loaded any, log string) {
	var b bytes.Buffer
	o := savepoint.Options{Logger: slog.New(slog.NewTextHandler(&b, nil))}
	s := dbtest.OpenKind(t, savepoint.Memory, o, savepoint.Kind[S]{Name: "map"})
	dbtest.Must(t)(s.Save(t.Context(), "a", S{"x": value}))
	loaded = dbtest.Load(t, s, "a").Value["x"]
	require.NoError(t, s.DB().Close())
	return loaded, b.String()
}

func TestDoc_IgnoresRegisteredTypes(t *testing.T) {
	tagged := map[string]any{"$type": "spell", "$value": map[string]any{"Damage": int64(3)}}
	got, _ := saveAndLoad[plainMap](t, tagged)
	require.Equal(t, spell{3}, got)
	got, _ = saveAndLoad[savepoint.Doc](t, tagged)
	assert.Equal(t, tagged, got)
}

func TestDoc_IsNotAudited(t *testing.T) {
	const finding = "comes back as"
	_, log := saveAndLoad[plainMap](t, int32(1))
	require.Contains(t, log, finding)
	_, log = saveAndLoad[savepoint.Doc](t, int32(1))
	assert.NotContains(t, log, finding)
}
