//go:build slow

package kinds_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/hoard"
)

func TestStrategy_ChangedBetweenOpenings(t *testing.T) {
	ctx, path := t.Context(), dbtest.NewPath(t)
	under := func(strategy savepoint.Strategy, fn func(hoard.With)) {
		dbtest.WithKind(t, path, savepoint.Options{Strategy: strategy}, hoard.Kind(), fn)
	}
	goldNow := func(s hoard.With) int {
		return dbtest.Succeeds[savepoint.State[hoard.State]](t)(s.At(ctx, "a", savepoint.AtTime(time.Now()))).Value.Gold
	}
	under(savepoint.EventSourced, func(s hoard.With) { dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug{N: 1})) })
	under(savepoint.SnapshotOnly, func(s hoard.With) {
		assert.Equal(t, 1, goldNow(s), "the records count until the first snapshot")
		dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug{N: 2}))
	})
	under(savepoint.Hybrid, func(s hoard.With) {
		assert.Equal(t, 3, goldNow(s))
		assert.Zero(t, dbtest.CountRecords(t, s, "a"), "record 1 is before the base")
		dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug{N: 4}))
		assert.Equal(t, 1, dbtest.CountRecords(t, s, "a"))
		for rec, err := range s.Events(ctx, "a", savepoint.EventRange{Newest: true}) {
			assert.NoError(t, err)
			assert.EqualValues(t, 3, rec.Seq)
		}
	})
}

// The latest write that is not later than a time wins, even if only its snapshot is stored and the
// clock was set back before it.
func TestStrategy_ChangedWhileTheClockGoesBack(t *testing.T) {
	ctx, path := t.Context(), dbtest.NewPath(t)
	at := func(seconds int64, strategy savepoint.Strategy) savepoint.Options {
		return savepoint.Options{Strategy: strategy, Now: func() time.Time { return time.Unix(seconds, 0) }}
	}
	for _, o := range []savepoint.Options{at(10, savepoint.Hybrid), at(11, savepoint.Hybrid), at(5, savepoint.SnapshotOnly)} {
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) { dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug{N: 1})) })
	}
	dbtest.WithKind(t, path, at(20, savepoint.Hybrid), hoard.Kind(), func(s hoard.With) {
		assert.Equal(t, 3, dbtest.Succeeds[savepoint.State[hoard.State]](t)(s.At(ctx, "a", savepoint.AtTime(time.Unix(10, 0)))).Value.Gold)
	})
}

// A machine that still has records when its kind changes to SnapshotOnly needs them for a rollback.
func TestStrategy_ChangedWithAMigration(t *testing.T) {
	path, o := dbtest.NewPath(t), savepoint.Options{Strategy: savepoint.SnapshotOnly}
	dbtest.WithKind(t, path, savepoint.Options{Strategy: savepoint.EventSourced}, hoard.Kind(), func(s hoard.With) { hoard.WriteSecret(t, s, 2) })
	dbtest.WithKind(t, path, o, hoard.Kind2(), func(s hoard.With2) {
		migrateHoards(t, s, savepoint.MigrateOptions{})
		migrateHoards(t, s, takeBack)
	})
	dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) { assert.Equal(t, 2, dbtest.Load(t, s, "a").Value.Gold) })
}
