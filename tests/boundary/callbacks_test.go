package boundary_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMigration_NilFunctions(t *testing.T) {
	m := savepoint.Migration{From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0)}
	doc := savepoint.Doc{"n": 1}
	assert.ErrorContains(t, savepoint.CheckMigration(m, doc), "it has no Up")

	m.Up = func(d savepoint.Doc) (savepoint.Doc, error) { return savepoint.Doc{"old": d}, nil }
	assert.NoError(t, savepoint.CheckMigration(m, doc), "without a Down")

	m.Down = func(savepoint.Doc) (savepoint.Doc, error) { return nil, nil }
	assert.ErrorContains(t, savepoint.CheckMigration(m, doc), "down: the migration returned a nil document")
}

// FromEnv converts the hooks in both directions.
func TestHooks_Violations(t *testing.T) {
	violations := func(st savepoint.State[savepoint.Doc]) []string {
		return []string{st.ID, st.Value["host"].(string)}
	}
	o, err := savepoint.FromEnv(&savepoint.Options{Hooks: []savepoint.Hooks{{}, {Violations: violations}}})
	require.NoError(t, err)
	assert.Nil(t, o.Hooks[0].Violations)

	rooms := openRooms(t, savepoint.Memory, savepoint.Options{Hooks: o.Hooks})
	dbtest.AppendAll(t, rooms, "a", document.Update{Remove: []string{"host"}})
	rep, err := rooms.Recover(t.Context(), "a", savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
	require.NoError(t, err)
	assert.Equal(t, []string{"a", "ann"}, rep.Violations)
}

func TestUpdate_NilCallback(t *testing.T) {
	rooms := openRooms(t, savepoint.Memory, savepoint.Options{})
	_, err := rooms.Update(t.Context(), "a", nil)
	assert.ErrorContains(t, err, "the callback is nil")
	assert.ErrorContains(t, rooms.DB().Update(t.Context(), nil), "the callback is nil")
}

// A wrapper that the compiler inlines into its caller would look like the application's function.
func TestNested_NamesTheCallback(t *testing.T) {
	ctx := t.Context()
	rooms := openRooms(t, savepoint.Memory, savepoint.Options{})
	db := rooms.DB()
	for method, err := range map[string]error{
		"Store.View":     rooms.View(ctx, "a", func(*savepoint.State[savepoint.Doc]) error { return db.Close() }),
		"Ref.View":       rooms.Ref("a").View(ctx, func(*savepoint.State[savepoint.Doc]) error { return db.Close() }),
		"Store.GoUpdate": rooms.GoUpdate(ctx, "a", func(*savepoint.Machine[savepoint.Doc]) error { return db.Close() }).Err(),
		"DB.Update":      db.Update(ctx, func(*savepoint.Tx) error { return db.Close() }),
	} {
		require.ErrorIs(t, err, savepoint.ErrNested, method)
		assert.Regexp(t, `DB.Close was called from \S+_NamesTheCallback.func\d, a callback which `+method, err.Error())
	}
}

// The core recognizes the root package's own events without knowing their types.
func TestRedact_BuiltInEvents(t *testing.T) {
	ctx := t.Context()
	rooms := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, document.Kind("room"))
	dbtest.Must(t)(rooms.Save(ctx, "a", savepoint.Doc{"host": "ann"}))
	dbtest.Must(t)(rooms.Mark(ctx, "a", 1, nil, savepoint.By("ann")))

	require.NoError(t, rooms.Redact(ctx, "a", []uint64{1, 2}, func(r *savepoint.Record[savepoint.Doc]) error {
		switch ev := r.Event.(type) {
		case *savepoint.Replaced[savepoint.Doc]:
			ev.State["host"] = "someone"
		case *savepoint.Unchanged[savepoint.Doc]:
			r.Actor = ""
		}
		return nil
	}))
	assert.Equal(t, "someone", dbtest.Load(t, rooms, "a").Value["host"])
	assert.Empty(t, dbtest.Records(t, rooms, "a")[1].Actor)
}
