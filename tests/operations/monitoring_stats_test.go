package operations_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestStats_CountWhatHappened compares the counters of the database and of a machine with a few
// operations of each sort.
func TestStats_CountWhatHappened(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		table.Begin(t, s, "g", 4) // five appends and the base
		_, err := s.Save(ctx, "g", dbtest.Load(t, s, "g").Value)
		require.NoError(t, err)
		_, err = s.Snapshot(ctx, "g")
		require.NoError(t, err)
		_, err = s.Append(ctx, "g", table.Played{Seat: 3, Card: "?"})
		require.Error(t, err)
		_, err = s.Append(ctx, "g", table.Plays[4], savepoint.IfSeq(1))
		require.Error(t, err)
		_, err = s.Append(ctx, "g", table.Moved{To: "waiting"})
		require.ErrorIs(t, err, savepoint.ErrIllegal)
		require.NoError(t, s.View(ctx, "g", func(*savepoint.State[table.State]) error { return nil }))
		_, err = s.Load(ctx, "nobody")
		require.ErrorIs(t, err, savepoint.ErrNotFound)
		_, err = s.At(ctx, "g", savepoint.AtSeq(99))
		require.ErrorIs(t, err, savepoint.ErrNoPoint)
		_, err = s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(2)})
		require.NoError(t, err)

		st := db.Stats()
		assert.EqualValues(t, 6, st.Saves, "five appends and a save")
		assert.EqualValues(t, 3, st.Snapshots, "the base, one by hand and one of the recovery")
		assert.EqualValues(t, 1, st.Recoveries)
		assert.EqualValues(t, 2, st.Loads)
		assert.EqualValues(t, 1, st.FailedReads, "that there is no such machine is no failure")
		assert.EqualValues(t, 0, st.FailedWrites)
		assert.EqualValues(t, 3, st.Refused)
		assert.EqualValues(t, 1, st.Conflicts)
		assert.EqualValues(t, 1, st.Illegal)
		assert.EqualValues(t, 1, st.Machines)
		assert.EqualValues(t, 7, st.Positions)
		assert.Equal(t, st.Groups, st.Commit.Count)
		assert.NoError(t, st.Stopped)
		for _, name := range []string{"append", "save", "load", "recover"} {
			l := st.Operations[name]
			assert.NotZero(t, l.Count, name)
			assert.True(t, 0 < l.P50 && l.P50 <= l.P95 && l.P95 <= l.P99 && l.P99 <= l.Max, "%s: %+v", name, l)
		}
		assert.EqualValues(t, 3, st.Errors["append"].Refused)
		assert.EqualValues(t, 1, st.Errors["at"].Failed)
		appends := st.Operations["append"]
		assert.Equal(t, appends.Max <= 10*time.Second, int64(appends.Count) == int64(appends.Within[len(appends.Within)-1]),
			"the last bucket counts those that took up to ten seconds: %+v", appends)
		assert.Positive(t, appends.Sum)
		uses := st.Cache.Hits + st.Cache.SecondHits + st.Cache.Misses
		assert.InDelta(t, float64(uses-st.Cache.Misses)/float64(uses), st.Cache.Rate, 1e-9)

		m, ok, err := s.MachineStats(ctx, "g")
		require.NoError(t, err)
		require.True(t, ok)
		assert.EqualValues(t, 8, m.Writes.Count, "with the snapshot and the recovery")
		assert.EqualValues(t, 3, m.Refused)
		assert.EqualValues(t, 3, m.Snapshots, "the base, one by hand and one of the recovery")
		assert.EqualValues(t, 1, m.Recovers)
		assert.EqualValues(t, 7, m.Head.Seq)
		assert.NotZero(t, m.Bytes)
	})
}

// TestStats_HitRate_BothLevels reads machines that are live, cached in encoded form, and not
// cached. The hit rate counts the reads that did not need the engine.
func TestStats_HitRate_BothLevels(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{Cache: savepoint.CacheOptions{Bytes: 300 << 10}})
	s := table.Register(t, db)
	const n = 60
	for i := range n {
		_, err := s.Append(t.Context(), fmt.Sprint(i), &table.Noted{Text: strings.Repeat("x", 4<<10)})
		require.NoError(t, err)
	}
	levels := map[string]int64{}
	before := db.Stats().Cache
	for i := range n {
		levels[table.CacheLevel(t, s, fmt.Sprint(n-1-i))]++
	}
	c := db.Stats().Cache
	require.NotZero(t, levels["live"])
	require.NotZero(t, levels["encoded"])
	require.NotZero(t, levels["engine"])
	assert.Equal(t, levels, map[string]int64{"live": c.Hits - before.Hits, "encoded": c.SecondHits - before.SecondHits, "engine": c.Misses - before.Misses})
	assert.InDelta(t, float64(c.Hits+c.SecondHits)/float64(c.Hits+c.SecondHits+c.Misses), c.Rate, 1e-9)
}

// TestStats_OfAMachine_Failed lets a machine's write fail after it was queued.
func TestStats_OfAMachine_Failed(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		defer db.Close()
		tally.Add(t, s, "g", 1)
		heal := f.Inject(faulty.FailCommits(fmt.Errorf("%w: %w", engine.ErrNothingStored, savepoint.ErrDiskFull)))
		for range 2 {
			_, err := s.Append(ctx, "g", tally.Added{N: 1})
			require.ErrorIs(t, err, savepoint.ErrDiskFull)
		}
		heal()
		tally.Add(t, s, "g", 1)
		m, ok, err := s.MachineStats(ctx, "g")
		require.NoError(t, err)
		require.True(t, ok)
		assert.EqualValues(t, 2, m.Failed)
		assert.EqualValues(t, 2, m.Writes.Count)
	})
}

// TestStats_OfAMachine_Recovers checks that stored recoveries are counted, and that those whose
// write failed are not.
func TestStats_OfAMachine_Recovers(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		defer db.Close()
		tally.Add(t, s, "g", 3)
		back := func() error {
			_, err := s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
			return err
		}
		heal := f.Inject(faulty.FailCommits(fmt.Errorf("%w: %w", engine.ErrNothingStored, savepoint.ErrDiskFull)))
		require.ErrorIs(t, back(), savepoint.ErrDiskFull)
		heal()
		require.NoError(t, back())
		m, ok, err := s.MachineStats(ctx, "g")
		require.NoError(t, err)
		require.True(t, ok)
		assert.EqualValues(t, 1, m.Recovers)
	})
}

// TestStats_PositionsSurviveAPurge checks that the count of assigned positions includes those of
// purged machines.
func TestStats_PositionsSurviveAPurge(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		defer db.Close()
		_, err := s.Append(ctx, "g", tally.Added{N: 5})
		require.NoError(t, err)
		require.NoError(t, s.Purge(ctx, "g"))
		assert.EqualValues(t, 1, db.Stats().Positions)
	})
}

// TestStats_Health checks the health of a working database, of one whose machines cannot be
// rebuilt, and of one that has stopped.
func TestStats_Health(t *testing.T) {
	h := faulty.NewMemory()
	db, s := tally.OpenOn(t, h, savepoint.Options{Health: report.HealthLimits{WriteLatency: time.Minute}})
	tally.Add(t, s, "g", 3)
	assert.Equal(t, report.Good, db.Health().Status)
	assert.Empty(t, db.Health().Reasons)

	h.Inject(faulty.FailCommits(faulty.ErrDisk))
	_, err := s.Append(t.Context(), "g", tally.Added{N: 1})
	require.ErrorIs(t, err, savepoint.ErrInDoubt)
	health := db.Health()
	assert.Equal(t, report.Failing, health.Status)
	assert.Equal(t, "stopped", health.Reasons[0].What)
	assert.Contains(t, health.Reasons[0].Text, faulty.ErrDisk.Error())

	db, s = tally.OpenOn(t, memory.New(), savepoint.Options{Health: report.HealthLimits{WriteLatency: 1}})
	tally.Add(t, s, "g", 3)
	assert.Equal(t, "write_latency", db.Health().Reasons[0].What, "the limits come from the options")

	file := dbtest.Open(t, dbtest.Engines["file"](t), nil)
	stats := file.Stats()
	if runtime.GOOS == "linux" || runtime.GOOS == "darwin" {
		assert.Less(t, stats.DiskFree, stats.DiskBytes)
		assert.Positive(t, stats.DiskFree)
	}
}
