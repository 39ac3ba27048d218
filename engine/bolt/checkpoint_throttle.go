package bolt

import (
	"math"
	"sync/atomic"
	"time"
)

// throttle slows writers down when they write faster than checkpoints can store the data. Without
// it, groups would be committed at full speed until the journal is full. All writers would then
// wait for the checkpoint to finish, which takes seconds if hundreds of thousands of machines have
// changed.
//
// Instead, each group is delayed slightly as soon as the space for new groups shrinks faster than
// the checkpoint progresses. The checkpoint, in turn, pauses between its transactions only while it
// is keeping up.
type throttle struct {
	running atomic.Bool   // a checkpoint is in progress
	left    atomic.Uint64 // float64 bits: the fraction of the current checkpoint's parts not yet stored; 0 if there is none
}

const (
	mediumDelay   = 10 * time.Millisecond // per group; the maximum delay is 20 times as long
	shortestDelay = 100 * time.Microsecond
	delayStep     = time.Millisecond // polling interval, since a short checkpoint may end during the delay
	throttleSlack = 0.2              // fraction of the space that groups may use before the first part is stored
	throttleLast  = 0.2              // fraction that should remain when the last transaction starts
)

func (t *throttle) setLeft(share float64) { t.left.Store(math.Float64bits(share)) }

// lag compares the progress of the running checkpoint with the space that is left for new groups.
// It returns 0 or less if the checkpoint is keeping up, and rises to 1 as the space runs out.
func (t *throttle) lag(j *journalWriter) float64 {
	s := j.journal.Load().State()
	_, all := j.memtableFill()
	due := float64(j.place.Size()) * 3 / 8 // free space when a checkpoint starts
	space := min(1, float64(s.Room)/due, 2-all)
	partsLeft := math.Float64frombits(t.left.Load())
	needed := throttleLast + (1-throttleSlack-throttleLast)*partsLeft
	return 1 - space/needed
}

// delay makes the next group wait while the running checkpoint is behind. The greater the lag, the
// longer the maximum wait.
func (t *throttle) delay(j *journalWriter) {
	for waited := time.Duration(0); t.running.Load(); waited += delayStep {
		lag := min(t.lag(j), 1)
		longest := time.Duration(lag * lag / (1.05 - lag) * float64(mediumDelay))
		rest := longest - waited
		if lag <= 0 || rest < shortestDelay {
			return
		}
		time.Sleep(min(rest, delayStep))
	}
}
