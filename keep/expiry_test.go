//go:build slow

package keep_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// Labels and Deadline read a field that only Attach sets, which saves and loads tolerate.
func TestExpiry_CallsOnlyPhase(t *testing.T) {
	type table struct {
		Name  string
		limit *time.Duration `keep:"-"`
	}
	synctest.Test(t, func(t *testing.T) {
		limit := time.Minute
		db := open(t, savepoint.Memory, &savepoint.Options{Retention: savepoint.RetentionPolicy{PurgeAfter: time.Hour}})
		corrected := time.Now().Add(time.Minute)
		tables := register(t, db, keep.Kind[table]{
			Name: "table", Final: []string{"over"},
			Phase: func(g *table) string {
				switch {
				case time.Now().Before(corrected) || g.Name == "finished":
					return "over"
				case g.Name == "faulty":
					panic("no phase")
				}
				return "playing"
			},
			Attach:   func(_ string, g *table) { g.limit = &limit },
			Labels:   func(g *table) []string { return []string{g.limit.String()} },
			Deadline: func(g *table) time.Time { return corrected.Add(*g.limit) },
		})
		for _, name := range []string{"finished", "reopened", "faulty"} {
			save(t, tables, name, &table{name, &limit})
		}
		time.Sleep(5 * time.Hour)
		_, err := tables.Load(t.Context(), "finished")
		require.ErrorIs(t, err, savepoint.ErrNotFound)
		for _, name := range []string{"reopened", "faulty"} {
			_, err := tables.Machines().Load(t.Context(), name)
			assert.NoError(t, err, "Phase has not confirmed that %q is finished", name)
		}
	})
}
