package retainer

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// envOf returns a clockEnv whose notes are in e.
func envOf(e *memory.Engine) clockEnv {
	return clockEnv{
		Notes:  notes.Store{Engine: e, Log: slog.New(slog.DiscardHandler)},
		Limits: func() []time.Duration { return []time.Duration{30 * day} },
	}
}

// The position is the number of the pass, so it tells the true age of a record.
func TestOlder_IsNeverEarlyAndAtMostOnePercentLate(t *testing.T) {
	for name, c := range map[string]struct {
		every  time.Duration
		limits []time.Duration
	}{
		"100 days":          {time.Hour, []time.Duration{100 * day}},
		"a day and a year":  {time.Hour, []time.Duration{day, -1, 365 * day}},
		"ten years":         {12 * time.Hour, []time.Duration{3650 * day}},
		"frequent passes":   {10 * time.Minute, []time.Duration{30 * day}},
		"two limits nearby": {time.Hour, []time.Duration{90 * day, 120 * day}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stored := memory.New()
				clock, env := newClock(), envOf(stored)
				for pass := uint64(1); time.Duration(pass)*c.every < c.limits[len(c.limits)-1]*9/4; pass++ {
					if pass%1000 == 0 {
						require.NoError(t, clock.Save(t.Context(), env))
						time.Sleep(7 * day)
						clock = newClock()
					}
					require.NoError(t, clock.Load(t.Context(), env))
					for _, limit := range c.limits {
						got := clock.Older(limit)
						age := time.Duration(pass-got) * c.every
						tooYoung := got > 0 && age < limit
						tooOld := age > limit+limit/100+c.every
						if limit > 0 && (tooYoung || tooOld) {
							t.Fatalf("pass %d: the last record older than %v is %v old", pass, limit, age)
						}
					}
					clock.Mark(pass, c.limits)
					time.Sleep(c.every)
				}
				assert.Len(t, clock.marks, maxMarks)
			})
		})
	}
}

func TestOlder_AfterALimitIsRaised(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := newClock()
		for pass := range uint64(400 * 24) {
			clock.Mark(pass+1, []time.Duration{7 * day})
			time.Sleep(time.Hour)
		}
		age := time.Duration(400*24+1-clock.Older(200*day)) * time.Hour
		assert.GreaterOrEqual(t, age, 200*day)
		assert.Less(t, age, 260*day)
	})
}

func TestMark_WithoutNewRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := newClock()
		for range 1000 {
			clock.Mark(7, nil)
			time.Sleep(time.Hour)
		}
		assert.Len(t, clock.marks, 2)
		assert.Equal(t, time.Hour, clock.SinceMark())
		assert.EqualValues(t, 7, clock.Older(1000*time.Hour))
	})
}

func TestSave_EarlierReleasesReadTheNote(t *testing.T) {
	stored := memory.New()
	clock := newClock()
	require.NoError(t, clock.Load(t.Context(), envOf(stored)))
	clock.Mark(7, nil)
	require.NoError(t, clock.Save(t.Context(), envOf(stored)))
	var released struct {
		Open  int64
		Marks []struct{ Pos, Open uint64 }
	}
	b, err := stored.Note(t.Context(), "ages")
	require.NoError(t, err)
	require.NoError(t, codec.Unmarshal(b, &released))
	assert.EqualValues(t, 7, released.Marks[0].Pos)
}

// Each process starts before its predecessor has stopped, and reads a note that is hours old.
func TestLoad_SharedProcessesOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stored := memory.New()
		env := envOf(stored)
		env.Shared = true
		start, old := time.Now(), newClock()
		require.NoError(t, old.Load(t.Context(), env))
		for pos := uint64(1); pos <= 5; pos++ {
			time.Sleep(5 * time.Hour)
			next := newClock()
			require.NoError(t, next.Load(t.Context(), env))
			next.Mark(pos, nil)
			time.Sleep(time.Hour)
			require.NoError(t, old.Save(t.Context(), env))
			require.NoError(t, next.Save(t.Context(), env))
			assert.Equal(t, time.Since(start), next.Now())
			assert.Equal(t, pos, next.Older(time.Hour))
			assert.Equal(t, pos-1, next.Older(time.Hour+1))
			old = next
		}
	})
}

// A server only counts the time, and short jobs leave the marks.
func TestLoad_SharedAdoptsTheMarksOfJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stored := memory.New()
		env, server := envOf(stored), newClock()
		env.Shared = true
		for pass := uint64(1); pass <= 1000; pass++ {
			job := newClock()
			require.NoError(t, job.Load(t.Context(), env))
			if old := job.Older(30 * day); pass > 31*24 {
				require.GreaterOrEqual(t, time.Duration(pass-old)*time.Hour, 30*day)
				require.Less(t, time.Duration(pass-old)*time.Hour, 30*day+9*time.Hour)
			}
			job.Mark(pass, env.Limits())
			require.NoError(t, job.Save(t.Context(), env))
			time.Sleep(30 * time.Minute)
			require.NoError(t, server.Save(t.Context(), env))
			time.Sleep(30 * time.Minute)
		}
		assert.Len(t, server.marks, maxMarks)
	})
}

func TestLoad_WarnsOnceOfACorruptSharedNote(t *testing.T) {
	var log strings.Builder
	stored := memory.New()
	clock, env := newClock(), envOf(stored)
	env.Shared, env.Notes.Log = true, slog.New(slog.NewTextHandler(&log, nil))
	require.NoError(t, stored.SetNote(t.Context(), record.NoteAges, []byte("garbage")))
	for range 3 {
		require.NoError(t, clock.Load(t.Context(), env))
	}
	assert.Equal(t, 1, strings.Count(log.String(), "starts again from zero"))
}
