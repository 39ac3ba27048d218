package read_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// Migrate stores the state of a deleted machine and deletes it again. That is maintenance.
func TestPreview_ListsADeletionOnce(t *testing.T) {
	at := dbtest.Somewhere(t)
	dbtest.Use(t, at, trailKind(1), func(s *savepoint.Store[trail]) {
		dbtest.AppendAll(t, s, "g", trodden{})
		_, err := s.Delete(t.Context(), "g")
		require.NoError(t, err)
	})
	dbtest.Use(t, at, trailKind(2), func(s *savepoint.Store[trail]) {
		_, err := s.Migrate(t.Context(), savepoint.MigrateOptions{})
		require.NoError(t, err)
		var undone []uint64
		_, err = s.Update(t.Context(), "g", func(m *savepoint.Machine[trail]) error {
			r, err := m.Preview(savepoint.AtSeq(1))
			for _, rec := range r.Undone {
				undone = append(undone, rec.Seq)
			}
			return err
		})
		require.NoError(t, err)
		assert.Equal(t, []uint64{2}, undone)
	})
}
