package maintain

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
)

// eachRecordedKind runs fn for a small and a large recorded kind, whose machines are all finished.
func eachRecordedKind(t *testing.T, fn func(t *testing.T, f *fake, all []string)) {
	for _, size := range []int{3, 3*slice + 5} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			withFake(t, config{recorded: true}, func(t *testing.T, f *fake) { fn(t, f, f.finished(size)) })
		})
	}
}

func TestVerify_RecordedKindIsSweptOnceAWeek(t *testing.T) {
	eachRecordedKind(t, func(t *testing.T, f *fake, all []string) {
		f.restart(verifying)
		assert.Equal(t, all, f.after(5*passEvery))
		f.restart(verifying)
		assert.Empty(t, f.after(sweepEvery-6*passEvery))
		assert.Equal(t, all, f.after(6*passEvery))
		assert.Empty(t, f.logged())
	})
}

func TestVerify_RecordedKindContinuesItsSweepAfterARestart(t *testing.T) {
	eachRecordedKind(t, func(t *testing.T, f *fake, all []string) {
		f.failOnce(all[2], errBroken)
		f.restart(verifying)
		assert.Equal(t, all[:2], f.after(firstPass))
		f.restart(verifying)
		assert.Equal(t, all[2:], f.after(10*passEvery))
	})
}

func TestVerify_RecordedKindVerifiesOnlyNewRecords(t *testing.T) {
	eachRecordedKind(t, func(t *testing.T, f *fake, all []string) {
		f.restart(verifying)
		f.after(5 * passEvery)
		since := func(id string) string { return fmt.Sprint(id, ">", f.progress().Verified) }

		want := []string{since("a")}
		f.write(playing, "a")
		assert.Equal(t, want, f.after(passEvery))

		want = []string{since("a"), since(all[1])}
		f.write(over, all[1])
		f.writeOthers(3 * slice)
		f.restart(verifying)
		assert.Equal(t, want, f.after(5*passEvery), "the machines in play, and the writes of the previous process")
	})
}

func TestVerify_RecordedKindSweepsAMachineThatIsAlwaysWritten(t *testing.T) {
	eachRecordedKind(t, func(t *testing.T, f *fake, all []string) {
		f.write(playing, all[0])
		f.restart(verifying)
		assert.Contains(t, f.after(firstPass), all[0])
	})
}

func TestVerify_RecordedKindIsSweptAfterTheClockWasSetBack(t *testing.T) {
	eachRecordedKind(t, func(t *testing.T, f *fake, all []string) {
		future := f.db.Now().Add(2 * sweepEvery).Unix()
		assert.NoError(t, sweptNote.Of("game").Write(t.Context(), f.db.Notes, future))
		f.restart(verifying)
		assert.Equal(t, all, f.after(5*passEvery))
	})
}

func TestVerify_RecordedKindOnAFullDiskIsSweptOnceByEachProcess(t *testing.T) {
	eachRecordedKind(t, func(t *testing.T, f *fake, all []string) {
		f.fillDisk()
		for range 2 {
			f.restart(verifying)
			assert.Equal(t, all, f.after(10*passEvery))
		}
	})
}
