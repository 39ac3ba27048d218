package core

import (
	"time"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A txTime is the one time of all records of a transaction. It is not earlier than the latest record
// of any of its machines, unless that is more than [record.MaxHold] ahead of the clock.
//
// Apply sees that time, so it is chosen when the callback first writes. If the callback then locks a
// machine with a later record, the run is late, and is discarded. It is allowed to finish, so that the
// next run can lock all of its machines before it reads the clock.
type txTime struct {
	chosen bool
	late   bool
	now    int64 // in microseconds since 1970
	err    error // set if Options.Now returned a time that is out of range
}

// maxLateRuns is the number of late runs after which a transaction fails. Each of them has locked a
// busy machine that no earlier run has used.
const maxLateRuns = 100

// stamp gives d the transaction's time.
func (tx *Tx) stamp(d *Draft) {
	t := &tx.time
	if !t.chosen {
		t.chosen = true
		var clock int64
		clock, t.err = storedNow(tx.db.Options.Now())
		t.now = clock
		for _, m := range tx.locked {
			t.now = max(t.now, tx.db.notBefore(m, clock, m.Head.Updated))
		}
	}
	d.Now, d.badNow = t.now, t.err
}

// checkTime checks the chosen time, if there is one, against a machine that tx has just locked.
func (tx *Tx) checkTime(m *Machine) {
	t := &tx.time
	latest := m.Head.Updated
	if !t.chosen || t.err != nil || latest == 0 || latest <= t.now {
		return
	}
	if tx.db.notBefore(m, Micros(tx.db.Options.Now()), latest) >= latest {
		t.late = true
		t.now = latest // For the rest of this run, Apply must not see the time go back.
	}
}

// notBefore is [record.NotBefore] for a bound of m. If the bound is too far ahead to count, it logs a
// warning, at most once for each hour of the clock.
func (db *DB) notBefore(m *Machine, clock, bound int64) int64 {
	t := record.NotBefore(clock, bound)
	if bound != 0 && t < bound && db.clockBehind.First(TimeOf(clock).Truncate(time.Hour).String()) {
		db.Log.Warn("the clock is more than ten seconds behind a machine's records, and new records follow it: AtTime may find only one side of a transaction for a time between the two; check the clock",
			"kind", m.Kind.Name, "id", m.ID, "clock", TimeOf(clock), "record", TimeOf(bound))
	}
	return t
}
