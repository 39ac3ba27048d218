package savepoint_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
)

func TestStrategy_ChangedBetweenOpenings(t *testing.T) {
	ctx, path := t.Context(), newPath(t)
	under := func(strategy savepoint.Strategy, fn func(hoards)) {
		withKind(t, path, savepoint.Options{Strategy: strategy}, hoardKind(), fn)
	}
	goldNow := func(s hoards) int {
		return succeeds[savepoint.State[hoard]](t)(s.At(ctx, "a", savepoint.AtTime(time.Now()))).Value.Gold
	}
	under(savepoint.EventSourced, func(s hoards) { must(t)(s.Append(ctx, "a", dug{N: 1})) })
	under(savepoint.SnapshotOnly, func(s hoards) {
		assert.Equal(t, 1, goldNow(s), "the records count until the first snapshot")
		must(t)(s.Append(ctx, "a", dug{N: 2}))
	})
	under(savepoint.Hybrid, func(s hoards) {
		assert.Equal(t, 3, goldNow(s))
		assert.Zero(t, recordsOf(t, s, "a"), "record 1 is before the base")
		must(t)(s.Append(ctx, "a", dug{N: 4}))
		assert.Equal(t, 1, recordsOf(t, s, "a"))
		for rec, err := range s.Events(ctx, "a", savepoint.EventRange{Newest: true}) {
			assert.NoError(t, err)
			assert.EqualValues(t, 3, rec.Seq)
		}
	})
}

// The latest write that is not later than a time wins, even if only its snapshot is stored and the
// clock was set back before it.
func TestStrategy_ChangedWhileTheClockGoesBack(t *testing.T) {
	ctx, path := t.Context(), newPath(t)
	at := func(seconds int64, strategy savepoint.Strategy) savepoint.Options {
		return savepoint.Options{Strategy: strategy, Now: func() time.Time { return time.Unix(seconds, 0) }}
	}
	for _, o := range []savepoint.Options{at(10, savepoint.Hybrid), at(11, savepoint.Hybrid), at(5, savepoint.SnapshotOnly)} {
		withKind(t, path, o, hoardKind(), func(s hoards) { must(t)(s.Append(ctx, "a", dug{N: 1})) })
	}
	withKind(t, path, at(20, savepoint.Hybrid), hoardKind(), func(s hoards) {
		assert.Equal(t, 3, succeeds[savepoint.State[hoard]](t)(s.At(ctx, "a", savepoint.AtTime(time.Unix(10, 0)))).Value.Gold)
	})
}

// A machine that still has records when its kind changes to SnapshotOnly needs them for a rollback.
func TestStrategy_ChangedWithAMigration(t *testing.T) {
	path, o := newPath(t), savepoint.Options{Strategy: savepoint.SnapshotOnly}
	withKind(t, path, savepoint.Options{Strategy: savepoint.EventSourced}, hoardKind(), func(s hoards) { secretHoard(t, s, 2) })
	withKind(t, path, o, hoardKind2(), func(s hoards2) {
		migrateHoards(t, s, savepoint.MigrateOptions{})
		migrateHoards(t, s, takeBack)
	})
	withKind(t, path, o, hoardKind(), func(s hoards) { assert.Equal(t, 2, loadState(t, s, "a").Value.Gold) })
}
