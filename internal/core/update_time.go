package core

import (
	"time"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A txTime is the one time of all records of a transaction. It is not earlier than any record of the
// transaction's machines.
//
// Apply sees that time, so it is chosen when the callback first writes. If the callback then locks a
// machine with a later record, the run is discarded. The run is allowed to finish, so that the next
// one can lock all of its machines before it reads the clock.
type txTime struct {
	chosen bool
	now    int64 // in microseconds since 1970
	err    error // set if Options.Now returned a time that is out of range

	late     int64 // how much too early the chosen time has proved to be; if not 0, the run is discarded
	lead     int64 // what to add to the clock; see next
	repeated bool  // an earlier run was late
}

// stamp gives d the transaction's time.
func (tx *Tx) stamp(d *Draft) {
	t := &tx.time
	if !t.chosen {
		t.chosen = true
		var clock int64
		clock, t.err = storedNow(tx.db.Options.Now())
		t.now = record.NotBefore(clock, clock+t.lead)
		for _, m := range tx.locked {
			t.now = max(t.now, record.NotBefore(clock, m.Head.LatestTime(clock)))
		}
	}
	d.Now, d.badNow = t.now, t.err
}

// checkTime checks the chosen time, if there is one, against a machine that tx has just locked.
func (tx *Tx) checkTime(m *Machine) {
	t := &tx.time
	if !t.chosen || t.err != nil || max(m.Head.Updated, m.Head.Bounds.Peak, m.Head.Bounds.Joint) <= t.now {
		return
	}
	latest := m.Head.LatestTime(Micros(tx.db.Options.Now()))
	if latest != 0 && latest > t.now {
		t.late += latest - t.now
		t.now = latest // For the rest of this run, Apply must not see the time go back.
	}
}

// next returns the txTime of the next run. A second run is late only if the callback chooses other
// machines each time. To end that, further runs take a time that is ever further ahead of the clock.
func (t *txTime) next() txTime {
	next := txTime{lead: t.lead, repeated: t.repeated || t.late != 0}
	if t.repeated && t.late != 0 {
		next.lead = 2 * (t.lead + t.late)
	}
	return next
}

// warnClockBehind reports that a record of m gets the time now, although that is earlier than m's
// latest transaction; see record.MaxHold. It logs at most one warning for each hour of the clock.
func (db *DB) warnClockBehind(m *Machine, now int64) {
	if !db.clockBehind.First(TimeOf(now).Truncate(time.Hour).String()) {
		return
	}
	db.Log.Warn("the clock is more than two days behind the latest transaction of a machine, and records follow the clock: AtTime may find only one side of a transaction for a time between the two; check the clock",
		"kind", m.Kind.Name, "id", m.ID, "clock", TimeOf(now), "transaction", TimeOf(m.Head.Bounds.Joint))
}
