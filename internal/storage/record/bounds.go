package record

import (
	"encoding/binary"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// TimeBounds holds the times of a machine's earlier records that matter if the clock is set back.
// They are in microseconds since 1970, and 0 means none.
type TimeBounds struct {
	// Joint is the time of the machine's latest transaction with another machine, or of its latest
	// return past one. Later records wait for it up to [MaxHold], because a read of the time between
	// them would find only one side.
	Joint int64
	// Peak is the latest time of any record, if that is later than Head.Updated by at most maxPeak.
	// A rollback declares the records up to it. It has no effect on the time of a record.
	Peak int64
}

// MaxHold is the longest time for which a machine's time stands still until the clock reaches a
// bound. It is short because each transaction passes its time on to other machines.
const MaxHold = 10 * time.Second

// maxPeak covers any wrong time zone. After a wrong year, a rollback must not declare a year of moves.
const maxPeak = 48 * time.Hour

// NotBefore returns bound if that is later than now, by at most [MaxHold]. Otherwise it returns now.
func NotBefore(now, bound int64) int64 { return laterWithin(MaxHold, now, bound) }

func laterWithin(limit time.Duration, now, bound int64) int64 {
	if bound != 0 && bound > now && uint64(bound-now) <= uint64(limit/time.Microsecond) {
		return bound
	}
	return now
}

// follow updates b to account for e, the record after one with the time previous.
func (b *TimeBounds) follow(previous int64, e *Envelope) {
	b.Peak = max(laterWithin(maxPeak, e.Time, b.Peak), laterWithin(maxPeak, e.Time, previous))
	if b.Peak == e.Time {
		b.Peak = 0
	}
	switch {
	case e.Joint:
		b.Joint = e.Time
	case e.Time < b.Joint:
		b.Joint = 0
	}
}

// appendFields adds b to the extension fields of a head whose latest record has the time updated.
func (b TimeBounds) appendFields(list fieldList, updated int64) fieldList {
	var buf [binary.MaxVarintLen64]byte
	if b.Joint != 0 {
		list = list.add(fieldJointTime, binary.AppendVarint(buf[:0], b.Joint-updated))
	}
	if b.Peak != 0 {
		list = list.add(fieldPeakTime, binary.AppendVarint(buf[:0], b.Peak-updated))
	}
	return list
}

func parseBound(value []byte, updated int64) int64 {
	r := wire.Reader{B: value}
	return updated + r.Varint()
}
