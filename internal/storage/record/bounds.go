package record

import (
	"encoding/binary"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// TimeBounds is the part of a head that keeps a transaction at one point of all its machines'
// histories, even if the clock is set back. The times are in microseconds since 1970, and 0 means
// none.
type TimeBounds struct {
	// Joint is the time of the machine's latest transaction with another machine. No later record is
	// earlier, because a read of the time between them would find only one side of the transaction.
	Joint int64
	// Peak is the latest time of any record, if that is later than Head.Updated. No transaction is
	// earlier.
	Peak int64
}

// MaxHold is how far a bound may be ahead of the clock. A machine's time stands still until the clock
// reaches its bound, and each transaction passes the bound on. Without this limit, one start with the
// wrong year would stop the timers of all machines that trade. It covers any wrong time zone.
const MaxHold = 48 * time.Hour

// MaxSkew is how many microseconds the sides of a transaction of 0.8.0 or earlier may be apart.
const MaxSkew = int64(time.Second / time.Microsecond)

// NotBefore returns bound if that is later than now, by at most [MaxHold]. Otherwise it returns now.
func NotBefore(now, bound int64) int64 {
	if bound != 0 && bound > now && uint64(bound-now) <= uint64(MaxHold/time.Microsecond) {
		return bound
	}
	return now
}

// follow updates b to account for e, the record after one with the time previous.
func (b *TimeBounds) follow(previous int64, e *Envelope) {
	b.Peak = max(NotBefore(e.Time, b.Peak), NotBefore(e.Time, previous))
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
