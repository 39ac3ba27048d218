package bolt

import (
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// putSession stores the engine's session at the end of a write transaction.
func (e *Engine) putSession(tx *buckets.Tx) error {
	s := layout.Session{Boot: e.opt.seams.bootID(), Recheck: e.checks.recheck.Load(), Unjournaled: e.unjournaled, Sweep: e.batch.Sweep.Progress}
	if e.opt.copied { // A backup describes its original.
		s.Unjournaled = e.wasUnjournaled
	}
	return s.Put(tx)
}

// flushSession stores the session in a transaction of its own. If that fails, the next transaction
// stores it.
func (e *Engine) flushSession() {
	_ = withoutWrites(e, func() error { return e.update(func(*buckets.Tx) error { return nil }) })
}

// requestFullCheck makes the next Open for writing check the entire file. It must not be called in
// a transaction.
func (e *Engine) requestFullCheck() {
	if !e.checks.recheck.Swap(true) {
		e.flushSession()
	}
}

// changeSlack is the default of config.changeSlack.
const changeSlack = time.Minute

// changedLast reports whether the process that stored s appears to be the last one that changed the
// file. changed is the file's change time. It must be within slack of the session's transaction, or
// of the latest events in the journal. Otherwise the file may have been overwritten with a copy
// that was made during writes. The inode would not reveal that, because overwriting keeps it.
func changedLast(s *layout.Session, changed time.Time, entries []memtable.Entry, slack time.Duration) bool {
	near := func(micros int64) bool { return changed.Sub(time.UnixMicro(micros)).Abs() <= slack }
	if near(s.Time) {
		return true
	}
	for _, entry := range slices.Backward(entries) {
		events := 0
		found := false
		err := format.EachWrite(entry.Payload, func(w *format.StepWrite) bool {
			for i := range w.Events {
				events++
				found = found || near(w.Events[i].Time)
			}
			return true
		})
		if err != nil || events > 0 {
			return found
		}
	}
	return false
}
