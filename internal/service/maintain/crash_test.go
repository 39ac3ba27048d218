package maintain

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
)

var afterCrash, afterClose = Env{CheckCrash: true, Crashed: true}, Env{CheckCrash: true}

func TestCheckAfterCrash_RebuildsEachMachineOnce(t *testing.T) {
	eachDatabase(t, func(t *testing.T, f *fake, size int) {
		all := f.finished(size)
		f.write(playing, all[size-1])
		f.restart(afterCrash)
		assert.ElementsMatch(t, all, f.after(5*passEvery))
		assert.Contains(t, f.logged(), fmt.Sprintf(`all machines after an unclean close" kind=game machines=%d `, size))
		f.restart(afterClose)
		assert.Empty(t, f.after(5*passEvery))
	})
}

func TestCheckAfterCrash_LargeKindLeavesFinishedMachinesForLater(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		f.write(playing, "z-playing")
		all := f.finished(3 * slice)
		f.write(over, "y-recent")
		f.restart(afterCrash)
		assert.Equal(t, []string{"z-playing", "y-recent"}, f.after(0))
		assert.Equal(t, all[:slice], f.after(firstPass))
		assert.Empty(t, f.after(passEvery-1))
		assert.Equal(t, all[slice:2*slice], f.after(1))
	})
}

func TestCheckAfterCrash_ContinuesAfterACleanClose(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		all := f.finished(3 * slice)
		f.restart(afterCrash)
		f.after(firstPass)
		f.restart(afterClose)
		assert.Empty(t, f.after(firstPass-1))
		assert.Equal(t, all[slice:], f.after(5*passEvery))
	})
}

func TestCheckAfterCrash_RepairsDoNotWaitBetweenSlices(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		all := f.finished(3 * slice)
		f.restart(Env{CheckCrash: true, Crashed: true, Repairs: true})
		assert.Equal(t, all, f.after(firstPass))
	})
}

func TestCheckAfterCrash_IsImmediateWithoutANote(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		all := f.finished(large - 1)
		f.restart(afterCrash)
		assert.Equal(t, all, f.after(0), "a small kind")
	})
	withFake(t, config{}, func(t *testing.T, f *fake) {
		all := f.finished(3 * slice)
		f.fillDisk()
		f.restart(afterCrash)
		assert.Equal(t, all, f.after(0), "a full disk")
	})
}

func TestCheckAfterCrash_ReportsThatItHasStopped(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		f.failOnce(f.finished(3)[1], errBroken)
		f.restart(afterCrash)
		f.after(0)
		assert.Regexp(t, `stopped early.* task="rebuild the machines of game" error=broken`, f.logged())
		assert.NotContains(t, f.logged(), "rebuilt all machines")
	})
}
