//go:build slow

package project_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/project"
)

const day = 24 * time.Hour

// retain runs two passes an hour apart, so that age limits apply, and returns how many records they
// removed.
func retain(t *testing.T, db *savepoint.DB) (removed int) {
	for range 2 {
		rep := must(db.Retain(t.Context()))
		require.Empty(t, rep.Failed)
		removed += rep.Records
		pass(time.Hour)
	}
	return removed
}

func TestRetention_WaitsForProjection(t *testing.T) {
	for name, policy := range map[string]savepoint.RetentionPolicy{
		"MaxRecords":   {MaxRecords: 1},
		"MaxBytes":     {MaxBytes: 5},
		"MaxAge":       {MaxAge: time.Minute},
		"ArchiveAfter": {ArchiveAfter: time.Minute},
	} {
		for _, who := range []string{"same process", "after a restart", "other process"} {
			bubble(t, name+" "+who, func(t *testing.T) {
				store, k := memory.New(), scoreKind()
				k.Retention, k.Phase, k.Final = policy, func(s *Score) string { return map[bool]string{true: "over"}[s.Points > 9] }, []string{"over"}
				o := savepoint.Options{Archive: archive.Dir(t.TempDir()), Shared: who == "other process"}
				s := must(savepoint.Register(openOn(t, store, o), k))
				add(t, s, "m", 1, 2)
				catchUp(t, s, project.Options{})
				add(t, s, "m", 3, 4)
				retaining := s
				if who == "after a restart" {
					require.NoError(t, s.DB().Close())
					s = must(savepoint.Register(openOn(t, store, o), k))
					retaining = s
				} else if o.Shared {
					retaining = must(savepoint.Register(openOn(t, store, o), k))
				}
				removed := retain(t, retaining.DB())
				assert.Equal(t, name != "ArchiveAfter", removed > 0, "records that were read are removed")
				assert.Equal(t, 1, must(retaining.DB().Retain(t.Context())).Waiting)
				assert.Empty(t, catchUp(t, s, project.Options{}))
				assert.Positive(t, retain(t, retaining.DB()))
			})
		}
	}
}

func TestRetention_LimitOfWait(t *testing.T) {
	k := scoreKind()
	k.Retention.MaxRecords = 1
	bubble(t, "abandoned", func(t *testing.T) {
		store := memory.New()
		s := must(savepoint.Register(openOn(t, store, savepoint.Options{}), k))
		catchUp(t, s, project.Options{})
		retain(t, s.DB())
		pass(30 * day) // nothing is due for removal, so this does not count
		add(t, s, "m", 1, 2, 3)
		for range 2 {
			assert.Zero(t, retain(t, s.DB()))
			pass(3 * day)
			assert.Zero(t, retain(t, s.DB()))
			require.NoError(t, s.DB().Close())
			pass(30 * day) // nor does this
			s = must(savepoint.Register(openOn(t, store, savepoint.Options{}), k))
		}
		pass(day)
		assert.Equal(t, 2, retain(t, s.DB()))
		add(t, s, "m", 4)
		assert.Equal(t, 1, retain(t, s.DB()), "the wait does not start again")

		assert.Equal(t, []string{"m/1"}, catchUp(t, s, project.Options{}))
		add(t, s, "n", 1, 2)
		retain(t, s.DB())
		assert.Empty(t, catchUp(t, s, project.Options{}), "retention waits again after progress")
	})
	bubble(t, "slow", func(t *testing.T) {
		db := openWith(t, savepoint.Memory, savepoint.Options{RetainUnread: day})
		s := must(savepoint.Register(db, k))
		add(t, s, "m", upTo(100)...)
		p := launch(t, db, project.Options{Batch: 1, Aside: accepting.Aside}, func(context.Context, []savepoint.AnyRecord) error {
			time.Sleep(time.Hour)
			return nil
		})
		synctest.Wait()
		for range 15 {
			retain(t, db)
		}
		assert.Len(t, p.setAside(), 1)
	})
	bubble(t, "never", func(t *testing.T) {
		s := must(savepoint.Register(openWith(t, savepoint.Memory, savepoint.Options{RetainUnread: -1}), k))
		catchUp(t, s, project.Options{})
		add(t, s, "m", 1, 2, 3)
		assert.Equal(t, 2, retain(t, s.DB()))
	})
	bubble(t, "plain reader", func(t *testing.T) {
		s := must(savepoint.Register(openWith(t, savepoint.Memory, savepoint.Options{}), k))
		require.NoError(t, s.DB().SaveFeedPos(t.Context(), "reader", 0))
		add(t, s, "m", 1, 2, 3)
		assert.Equal(t, 2, retain(t, s.DB()))
	})
}

// SaveFeedPos moves a projection that is not running, in either direction.
func TestRun_StartsAtSavedPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, s := open(t, savepoint.Memory)
		add(t, s, "m", 0, 1, 2)
		for _, pos := range []int{2, 0} {
			require.NoError(t, db.SaveFeedPos(t.Context(), "p", uint64(pos)))
			p := launch(t, db, project.Options{}, nil)
			synctest.Wait()
			p.stop()
			assert.Equal(t, upTo(3)[pos:], p.points())
		}
	})
}

// A compaction overtakes a projection, and Unarchive brings the records back. After a restart,
// retention leaves them until the projection has read them.
func TestRetention_WaitsForUnarchivedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, k := memory.New(), scoreKind()
		k.Retention.MaxRecords = 1
		o := savepoint.Options{Archive: archive.Dir(t.TempDir()), RetainEvery: -1}
		s := must(savepoint.Register(openOn(t, store, o), k))
		add(t, s, "m", 1, 2)
		catchUp(t, s, project.Options{})
		add(t, s, "m", 3, 4, 5)
		must(s.Compact(t.Context(), "m", savepoint.Latest()))
		must(s.Unarchive(t.Context(), "m"))
		require.NoError(t, s.DB().Close())

		s = must(savepoint.Register(openOn(t, store, o), k))
		assert.Equal(t, 2, retain(t, s.DB()))
		assert.Empty(t, catchUp(t, s, project.Options{}))
		assert.Equal(t, 3, retain(t, s.DB()), "two more of the game, and one marker of catchUp")
	})
}
