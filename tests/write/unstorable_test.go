//go:build slow

package write_test

import (
	"testing"
	"testing/synctest"
	"time"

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

// TestResume_Unstorable checks that a fault of Kind.Resume is not blamed on the caller's input.
func TestResume_Unstorable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type chest struct{ Loot any }
		db, err := savepoint.Open(savepoint.Memory, nil)
		require.NoError(t, err)
		defer db.Close()
		chests, err := savepoint.Register(db, savepoint.Kind[chest]{
			Name:   "chest",
			Resume: func(c *chest, _ time.Duration) { c.Loot = 1i },
		})
		require.NoError(t, err)
		for _, loot := range []string{"gold", "silver"} {
			_, err = chests.Save(t.Context(), "c", chest{loot})
			require.NoError(t, err)
			time.Sleep(time.Second)
		}

		_, err = chests.Fork(t.Context(), "c", savepoint.AtSeq(1), "copy")
		assert.ErrorContains(t, err, "Loot")
		assert.NotErrorIs(t, err, savepoint.ErrBadEvent)
	})
}
