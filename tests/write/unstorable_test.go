package write_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

func TestSave_Unstorable(t *testing.T) {
	type chest struct{ Loot any }
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	chests, err := savepoint.Register(db, savepoint.Kind[chest]{Name: "chest"})
	require.NoError(t, err)

	_, saved := chests.Save(t.Context(), "c", chest{1i})
	_, updated := chests.Update(t.Context(), "c", func(m *savepoint.Machine[chest]) error { return m.Save(chest{1i}) })
	for _, err := range []error{saved, updated} {
		assert.ErrorIs(t, err, savepoint.ErrBadEvent)
		assert.NotErrorIs(t, err, savepoint.ErrRefused)
		assert.ErrorContains(t, err, "Loot")
	}
	_, err = chests.Load(t.Context(), "c")
	assert.ErrorIs(t, err, savepoint.ErrNotFound)
}
