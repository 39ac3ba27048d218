package retainer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

var lastMove = record.Envelope{Time: 1, Version: currentVersion, Name: "moved", To: "over"}

func TestMaxRecords_WaitsForABatch(t *testing.T) {
	withFake(t, Policy{MaxRecords: 20}, func(t *testing.T, f *fake) {
		f.write("a", 21, move)
		assert.Zero(t, f.retainAfter(0).Records)
		f.write("a", 1, move)
		assert.Equal(t, 2, f.retainAfter(0).Records)
	})
}

func TestMaxBytes_WaitsForAnExtraQuarter(t *testing.T) {
	withFake(t, Policy{MaxBytes: int64(8 * len(move.Append(nil)))}, func(t *testing.T, f *fake) {
		f.write("a", 10, move)
		assert.Zero(t, f.retainAfter(0).Records)
		f.write("a", 1, move)
		assert.Equal(t, 3, f.retainAfter(0).Records)
	})
}

func TestMaxAge_CountsFromTheFirstPassWhileTheDatabaseIsOpen(t *testing.T) {
	withFake(t, Policy{MaxAge: time.Hour}, func(t *testing.T, f *fake) {
		f.write("a", 3, move)
		assert.Zero(t, f.retainAfter(day).Records)
		f.write("a", 2, move)
		time.Sleep(time.Hour - time.Second)
		f.stop()
		time.Sleep(day)
		f.restart(-1)
		assert.Zero(t, f.retainAfter(0).Records)
		assert.Equal(t, 3, f.retainAfter(time.Second).Records)
	})
}

func TestArchiveAfter_TakesFinishedMachinesWithoutActivity(t *testing.T) {
	withFake(t, Policy{ArchiveAfter: time.Hour}, func(t *testing.T, f *fake) {
		f.write("playing", 3, move)
		for _, id := range []string{"idle", "active", "migrated"} {
			f.write(id, 3, lastMove)
		}
		f.retainAfter(0)
		f.write("active", 1, lastMove)
		f.write("migrated", 1, record.Envelope{Time: 2, Version: currentVersion, Name: record.Replaced, Reason: record.Migrated, To: "over"})
		assert.Equal(t, 2, f.retainAfter(time.Hour).Archived)
		assert.Equal(t, []int{0, 3, 0, 4}, []int{f.base("playing"), f.base("idle"), f.base("active"), f.base("migrated")})
	})
}

func TestRetain_KeepsUnreadRecordsForRetainUnread(t *testing.T) {
	withFake(t, Policy{MaxRecords: 1}, func(t *testing.T, f *fake) {
		require.NoError(t, f.retainer.env.Projections.Enroll(t.Context(), "scores"))
		f.write("a", 10, move)
		f.readUpTo = 4
		assert.Equal(t, 1, f.retainAfter(0).Waiting)
		f.retainAfter(retainUnread)
		assert.Equal(t, 4, f.base("a"))
		f.retainAfter(time.Second)
		assert.Equal(t, 9, f.base("a"))
	})
}

func TestRetain_ArchivesAMachineOnlyWhenAllOfItHasBeenRead(t *testing.T) {
	withFake(t, Policy{ArchiveAfter: time.Hour}, func(t *testing.T, f *fake) {
		require.NoError(t, f.retainer.env.Projections.Enroll(t.Context(), "scores"))
		f.write("a", 5, lastMove)
		f.readUpTo = 4
		f.retainAfter(0)
		assert.Zero(t, f.retainAfter(time.Hour).Records)
		f.readUpTo = 5
		assert.Equal(t, 5, f.retainAfter(0).Records)
	})
}

func TestRetain_MigratesAnOldMachineOnlyAfterTheGrace(t *testing.T) {
	withFake(t, Policy{MaxAge: time.Hour}, func(t *testing.T, f *fake) {
		f.write("a", 2, record.Envelope{Version: oldVersion, Name: "moved"})
		f.onPlan = func(string) error { return errGone } // It cannot be compacted without a migration.
		f.retainAfter(0)
		f.retainAfter(time.Hour + rollbackGrace - time.Second)
		assert.Empty(t, f.after(0))
		f.retainAfter(time.Second)
		assert.Equal(t, []string{"migrate a"}, f.after(0))

		_, err := f.retainer.ages.InUse(t.Context(), f.retainer.catalog.Notes, "game", oldVersion)
		require.NoError(t, err)
		f.retainAfter(0)
		assert.Empty(t, f.after(0), "a rollback starts the grace again")
	})
}

func TestSpare_ExemptsAMachineForADay(t *testing.T) {
	withFake(t, Policy{MaxRecords: 1}, func(t *testing.T, f *fake) {
		f.write("a", 3, move)
		f.retainer.Spare(record.MachineKey("game", "a"))
		assert.Zero(t, f.retainAfter(day).Records)
		assert.Equal(t, 2, f.retainAfter(time.Second).Records)
	})
}

func TestMaxAge_BackgroundPassesRemoveBatches(t *testing.T) {
	for limit, delay := range map[time.Duration]int{5 * time.Hour: 1, 2 * day: 5, 12 * day: 24} { // in hours
		withFake(t, Policy{MaxAge: limit}, func(t *testing.T, f *fake) {
			f.restart(time.Hour)
			hours := int(limit / time.Hour)
			removals := 0
			for written := 1; written <= hours+72; written++ {
				f.write("a", 1, move)
				base := f.base("a")
				f.after(time.Hour)
				if f.base("a") > base {
					removals++
				}
				late := written - hours - f.base("a") // records over the limit, which are an hour apart
				require.True(t, late < delay && (late >= 0 || written < hours), "MaxAge %v: %d are late after %d", limit, late, written)
			}
			assert.Equal(t, 72/delay, removals, "MaxAge %v", limit)

			f.after(time.Hour)
			f.retainAfter(0)
			assert.Equal(t, 73, f.base("a"), "Retain removes all that are due")
		})
	}
}
