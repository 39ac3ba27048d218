package maintain

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

var (
	verifying = Env{Verify: true}
	errBroken = errors.New("broken")
)

// eachDatabase runs fn with each config, for a kind of each size at which a job takes another path.
func eachDatabase(t *testing.T, fn func(t *testing.T, f *fake, size int)) {
	for _, c := range []config{{}, {snapshotOnly: true}, {noFeed: true}} {
		for _, size := range []int{1, large - 1, large, slice, slice + 1, 3*slice + 5} {
			t.Run(fmt.Sprintf("%+v/%d", c, size), func(t *testing.T) {
				withFake(t, c, func(t *testing.T, f *fake) { fn(t, f, size) })
			})
		}
	}
}

func TestVerify_EachProcessCoversAllMachinesAndThenRests(t *testing.T) {
	eachDatabase(t, func(t *testing.T, f *fake, size int) {
		all := f.finished(size)
		for range 2 {
			f.restart(verifying)
			assert.Empty(t, f.after(firstPass-1))
			assert.Equal(t, all, distinct(f.after(5*passEvery)))
			assert.Empty(t, f.after(5*passEvery))
		}
		assert.Empty(t, f.logged())
	})
}

func TestVerify_VisitsWrittenMachinesOnce(t *testing.T) {
	eachDatabase(t, func(t *testing.T, f *fake, size int) {
		all := f.finished(size)
		f.restart(verifying)
		f.after(5 * passEvery)
		for _, others := range []int{0, 5 * slice} { // The feed is shorter or longer than the kind.
			f.write(over, all[0])
			f.writeOthers(others)
			f.write(over, all[0])
			if f.snapshotOnly { // A write cannot make a head stale.
				assert.Empty(t, f.after(2*passEvery))
			} else {
				assert.Equal(t, all[:1], f.after(2*passEvery))
			}
		}
	})
}

func TestVerify_LargeKindStartsWithUrgentMachinesAndOneSlice(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		f.write(playing, "z-playing")
		all := f.finished(3 * slice)
		f.write(over, "y-recent")
		f.restart(verifying)
		assert.Equal(t, slices.Concat([]string{"z-playing", "y-recent"}, all[:slice]), f.after(firstPass))
		assert.Equal(t, all[slice:2*slice], f.after(passEvery))
	})
}

func TestVerify_SmallKindStoresNoNote(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		all := f.finished(large - 1)
		f.restart(verifying)
		assert.Equal(t, all, f.after(firstPass))
		assert.Zero(t, f.progress())
	})
}

func TestVerify_RestartContinuesTheSweepAndAddsALap(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		all := f.finished(3 * slice)
		f.restart(verifying)
		f.after(firstPass)
		f.restart(verifying)
		assert.Equal(t, slices.Concat(all[slice:], all), f.after(10*passEvery))
	})
}

func TestVerify_PurgeMovesTheCursor(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		all := f.finished(2 * slice)
		f.restart(verifying)
		f.after(firstPass)
		f.purge(all[slice])
		assert.Equal(t, all[slice+1], f.progress().Verify.Next)
		assert.Equal(t, all[slice+1:], f.after(passEvery))
	})
}

func TestVerify_IgnoresAPositionFromAnotherHistory(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		all := f.finished(slice)
		assert.NoError(t, f.kind.UpdateProgress(t.Context(), func(p *catalog.Progress) { p.Verified = 1 << 40 }))
		f.restart(verifying)
		f.after(firstPass)
		f.write(over, all[3])
		assert.Equal(t, all[3:4], f.after(passEvery))
	})
}

func TestVerify_FullDiskCoversAllMachinesInOnePass(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		all := f.finished(3 * slice)
		f.fillDisk()
		f.restart(verifying)
		assert.Equal(t, all, f.after(firstPass))
		assert.Empty(t, f.logged())
	})
}

// The note knows nothing of a sweep that began in memory.
func TestVerify_InterruptedSweepInMemoryIsFinished(t *testing.T) {
	t.Run("the disk has room again", func(t *testing.T) {
		withFake(t, config{}, func(t *testing.T, f *fake) {
			all := f.finished(3 * slice)
			heal := f.fillDisk()
			f.failOnce(all[slice], errBroken)
			f.restart(verifying)
			visited := f.after(firstPass)
			heal()
			assert.Equal(t, all, append(visited, f.after(5*passEvery)...))
			assert.NotZero(t, f.progress().Verified, "the cursor is stored again")
		})
	})
	t.Run("the kind has grown", func(t *testing.T) {
		withFake(t, config{}, func(t *testing.T, f *fake) {
			all := f.finished(large - 1)
			f.failOnce(all[0], errBroken)
			f.restart(verifying)
			assert.Empty(t, f.after(firstPass))
			f.write(over, "new")
			assert.Equal(t, append(all, "new"), distinct(f.after(5*passEvery)))
		})
	})
}

func TestVerify_RetriesAfterAFailure(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		all := f.finished(3)
		f.failOnce(all[0], engine.ErrUnavailable)
		f.restart(verifying)
		assert.Empty(t, f.after(firstPass))
		assert.Equal(t, all, f.after(time.Minute))
		assert.Empty(t, f.logged())

		f.failOnce(all[1], errBroken)
		f.write(over, all[1])
		assert.Empty(t, f.after(passEvery))
		assert.Contains(t, f.logged(), `error="kind \"game\": broken"`)
		assert.Equal(t, all[1:2], f.after(passEvery))
		assert.EqualValues(t, 2, f.kind.of.Stats().Passes)
	})
}

func TestVerify_TakesTheIdleShare(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		all := f.finished(3)
		f.onVisit = func(string) error { time.Sleep(time.Second); return nil }
		f.restart(verifying)
		assert.Equal(t, all[:1], f.after(firstPass+50*time.Second))
		assert.Equal(t, all[1:2], f.after(time.Second))
	})
}

func TestCheckHeads_SamplesAFewMachinesInEachPhase(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		all := f.finished(slice)
		f.write("stale-common", all[1:slice-1]...)
		f.write("stale-rare", all[slice-1])
		f.restart(verifying)
		assert.Equal(t, slices.Concat(all[1:1+samplePerPhase], all[slice-1:]), f.after(checkAfter))
	})
}

func TestFindings_CountAndLogEachDivergedMachineOnce(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		for _, id := range []string{"a", "b", "a"} {
			f.kind.of.Verified(&report.Verify{Kind: "game", ID: id, States: 2, Divergences: []report.Divergence{{Seq: 7}}})
		}
		assert.Equal(t, report.VerifyStats{Machines: 3, States: 6, Diverged: 2, Kind: "game", ID: "a", Seq: 7}, f.kind.of.Stats())
		assert.Equal(t, 2, strings.Count(f.logged(), "\n"))
	})
}

// markStale tells the catalog that the stored phase of a finished machine is wrong.
func (f *fake) markStale(id string) {
	h := record.Head{Version: 1, Phase: over}
	f.kind.CompareHead(f.t.Context(), id, &h, catalog.Listed{Seq: f.seqs[id], Phase: playing})
	require.True(f.t, f.kind.HasStale())
}

func TestVerify_StaleHeadInAKindWithoutEvents(t *testing.T) {
	t.Run("a small kind checks the written machines", func(t *testing.T) {
		withFake(t, config{snapshotOnly: true}, func(t *testing.T, f *fake) {
			all := f.finished(3)
			f.restart(verifying)
			f.markStale(all[0])
			f.after(firstPass)
			f.write(over, all[1])
			assert.Equal(t, all[1:2], f.after(passEvery))
		})
	})
	t.Run("a large kind still visits only a slice", func(t *testing.T) {
		withFake(t, config{snapshotOnly: true}, func(t *testing.T, f *fake) {
			f.finished(large)
			f.restart(verifying)
			f.after(firstPass)
			all := f.finished(3 * slice)
			f.restart(verifying)
			f.markStale(all[0])
			assert.Len(t, f.after(firstPass), slice)
		})
	})
}
