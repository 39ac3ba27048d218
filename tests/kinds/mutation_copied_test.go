package kinds_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// These tests store a state that is made from another one, which a function has changed in memory.

func TestMutation_LabelsAndFork(t *testing.T) {
	k := crates[[]string]()
	k.Labels = func(c *crate[[]string]) []string { slices.Sort(c.Content); return c.Content }
	s := dbtest.OpenKind(t, dbtest.NewPath(t), savepoint.Options{}, k)
	dbtest.AppendAll(t, s, "g", filled[[]string]{[]string{"bob", "ann"}})
	dbtest.Must(t)(s.Fork(t.Context(), "g", savepoint.Latest(), "copy"))
	assert.Equal(t, []string{"bob", "ann"}, dbtest.Load(t, s, "copy").Value.Content)
}

func TestMutation_ViewAndMerge(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.Versioned} {
		k := crates[int]()
		k.Strategy = strategy
		k.Merge = func(base, mine, theirs crate[int]) (crate[int], error) {
			return crate[int]{mine.Content + theirs.Content - base.Content}, nil
		}
		s := dbtest.OpenKind(t, dbtest.NewPath(t), savepoint.Options{}, k)
		dbtest.Must(t)(s.Save(t.Context(), "g", crate[int]{10}))
		dbtest.Must(t)(s.Save(t.Context(), "g", crate[int]{12}))
		assert.NoError(t, s.View(t.Context(), "g", func(c *savepoint.State[crate[int]]) error { c.Value.Content = 1000; return nil }))
		dbtest.Must(t)(s.Save(t.Context(), "g", crate[int]{11}, savepoint.IfSeq(1)))
		assert.Equal(t, 13, dbtest.Load(t, s, "g").Value.Content, strategy)
	}
}

func TestMutation_ViewAndRollback(t *testing.T) {
	path, newer := dbtest.NewPath(t), converting(crates[int](), "")
	newer.Migrations[0].Down = newer.Migrations[0].Up
	dbtest.WithKind(t, path, savepoint.Options{}, newer, func(s *savepoint.Store[crate[int]]) {
		dbtest.AppendAll(t, s, "g", filled[int]{12})
		assert.NoError(t, s.View(t.Context(), "g", func(c *savepoint.State[crate[int]]) error { c.Value.Content = 1000; return nil }))
		dbtest.Must(t)(s.Migrate(t.Context(), savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)}))
	})
	assert.Equal(t, 12, dbtest.Load(t, dbtest.OpenKind(t, path, savepoint.Options{}, crates[int]()), "g").Value.Content)
}
