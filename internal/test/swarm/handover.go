package swarm

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/succession"
)

var errCalledOff = errors.New("the handover is called off")

func (w *world) opHandover(n name) {
	if w.handOver(n, w.release) {
		w.maybeCheckAll()
	}
}

// handOver closes the file and opens it with the next release, as package handover does. A game
// moves after Shutdown has done its slow work, and the next Open overlaps with the end of the
// backup. Sometimes the handover is canceled instead, and the result is false.
func (w *world) handOver(n name, next release) bool {
	if w.rolledBackTo > 0 && w.Updated { // The model cannot tell in which stage Shutdown hands games back.
		w.migrateByCommand()
	}
	w.log("a handover begins")
	updates := next != w.release
	if updates {
		w.snapshotTails()
	}
	w.flush()
	w.awaitBackground()
	w.checkDeploys()
	warm := w.warmUp(n, next)
	w.tick(n)
	prepared, released, finished := make(chan struct{}), make(chan struct{}), make(chan struct{})
	verdict := make(chan error)
	defer close(verdict) // Otherwise Shutdown would still be waiting when a failed run cleans up.
	leaving := succession.Leaving{
		LastCall: func() error { close(prepared); return <-verdict },
		Released: func() { close(released) },
	}
	checkpointed, resume := make(chan struct{}), make(chan struct{})
	defer close(resume)
	if isLowered("savepoint.shortWork") { // Otherwise a run has too few moves for another checkpoint.
		leaving.Checkpointed = sync.OnceFunc(func() { close(checkpointed); <-resume })
	}
	var err error
	db := w.db
	go func() {
		defer close(finished)
		err = db.Shutdown(succession.WithLeaving(ctx, leaving))
	}()
	select {
	case <-checkpointed:
		w.playDuringCheckpoint(n)
		resume <- struct{}{}
	case <-prepared:
	}
	<-prepared
	w.forgetReplacedLogs()
	w.findBases()
	w.tick(n)
	w.opAppend(n)
	w.awaitBackground()

	if w.chance(3) {
		w.log("the handover is called off")
		verdict <- errCalledOff
		<-finished
		w.expect("Shutdown", errCalledOff, err)
		return false
	}
	if updates {
		w.snapshotTails()
	}
	w.stopObservers()
	w.awaitRetention()
	w.log("the file is handed over")
	w.releaseIdleRetention()
	w.db = nil
	verdict <- nil
	<-released
	w.awaitAcks()
	w.forgetReplacedLogs()
	w.switchRecording()
	if updates {
		w.switchTo(next)
	}
	w.connect(succession.WithArriving(succession.WithWarmStart(ctx, warm), finished), w.path(), w.options())
	<-finished
	w.must("Shutdown", err)
	w.start()
	w.use("handover")
	return true
}

// playDuringCheckpoint makes enough moves for Shutdown to repeat its checkpoint.
func (w *world) playDuringCheckpoint(n name) {
	w.log("moves arrive during the checkpoint")
	w.forgetReplacedLogs()
	w.findBases()
	for range 8 {
		w.opAppend(n)
		w.awaitBackground()
	}
	w.flush()
}

// checkDeploys checks that a successor is refused if it lacks one of the running server's
// protections, and accepted with the same settings. The handover that follows shows that the checks
// have changed nothing.
func (w *world) checkDeploys() {
	check := func(change func(*sp.Options)) error {
		o := w.options()
		change(o)
		setup, err := bridge.SetupOf(w.path(), o)
		w.must("validate a successor's options", err)
		old, err := bridge.Of(w.db).Protection(ctx, setup.Declare())
		w.must("Protection", err)
		return setup.Check(ctx, old, slog.New(slog.DiscardHandler))
	}
	o := w.options()
	for i, deploy := range []struct {
		applies bool
		reason  string
		change  func(*sp.Options)
	}{
		{o.Backup.URL != "" || o.Backup.Target != nil, "uses the backup", func(o *sp.Options) { o.Backup = backup.Options{} }},
		{o.KeyStore != nil || o.KeyStoreURL != "", "uses the key store", func(o *sp.Options) { o.KeyStore, o.KeyStoreURL = nil, "" }},
		{o.Archive != nil, "uses the archive", func(o *sp.Options) { o.Archive = nil }},
		{o.Mirrors != nil, "uses the mirror", func(o *sp.Options) { o.Mirrors = nil }},
		{o.Encryption != nil, "the file needs key", func(o *sp.Options) { o.Encryption, o.HideIDs = nil, false }},
	} {
		if deploy.applies && (i+int(w.Tick))%2 == 0 {
			w.log("a deploy is refused: %s", deploy.reason)
			err := check(deploy.change)
			w.same("the refusal of a deploy", err, true, err != nil && strings.Contains(err.Error(), deploy.reason))
		}
	}
	w.must("a deploy with the same settings", check(func(*sp.Options) {}))
}

// warmUp usually rehearses the next release and prepares a warm start, as the new process does, and
// then changes a game.
func (w *world) warmUp(n name, next release) (warm any) {
	if w.chance(4) {
		return nil
	}
	old, path := bridge.Of(w.db), w.file(fmt.Sprintf("warm-%d.db", w.Tick))
	w.must("Extract", old.Extract(ctx, path))
	running := w.release
	w.release = next
	w.inCopy(path, w.options(warnErased), func() {
		if next != running {
			w.rehearse()
		}
		warm = bridge.Of(w.db).WarmUp(ctx, true)
	})
	w.release = running
	w.must("remove the extract", os.Remove(path))
	w.opAppend(n)
	w.flush()
	w.awaitBackground()
	return warm
}

// opRehearse checks that the running application passes its own rehearsal, on the open database and
// on the extract that a successor would get.
func (w *world) opRehearse(name) {
	w.log("Rehearse")
	w.flush()
	w.rehearse()
	w.use("rehearse")
	if !w.on("handover") {
		return
	}
	path := w.file(fmt.Sprintf("extract-%d.db", w.Tick))
	w.must("Extract", bridge.Of(w.db).Extract(ctx, path))
	w.inCopy(path, w.options(warnErased), w.rehearse)
	w.must("remove the extract", os.Remove(path))
}

// opDowntime stops the application for a while, and checks that DB.Downtime counts exactly that
// time.
func (w *world) opDowntime(name) {
	if w.on("clockback") {
		return // Records may then be later than the clock; see TestDowntime_ClockGoesBack.
	}
	w.checkTimerStats() // It waits until the timers are running.
	stopped := w.Clock
	w.close()
	w.moveClock(1 + w.rng.Int64N(timerSpan))
	w.log("the program starts after %d µs", w.Clock-stopped)
	w.open()
	since, want := time.UnixMicro(stopped), time.Duration(w.Clock-stopped)*time.Microsecond
	if w.on("shared") { // Other servers may have run.
		want = 0
	}
	w.same("Downtime", since, want, w.db.Downtime(since))
	w.use("downtime")
}
