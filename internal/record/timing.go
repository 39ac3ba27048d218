package record

import (
	"encoding/binary"
	"strings"

	"github.com/liap-tui/savepoint/internal/wire"
)

// Timing is the part of a head or a snapshot that keeps timers fair. It follows from the records,
// and is zero for most machines. All values are in microseconds.
type Timing struct {
	// Idle is the time from the last activity to the latest record, which is maintenance unless
	// Idle is 0.
	Idle int64
	// A timer that is due by Resumed, when the machine went back to an earlier state, fires
	// Postponed later.
	Resumed, Postponed int64
}

// Active returns the time of the latest record that is not maintenance.
func (h *Head) Active() int64 { return h.Updated - h.Timing.Idle }

// FollowTime updates Updated and Timing for the next record.
func (h *Head) FollowTime(e *Envelope) {
	switch {
	case e.Name == "" || e.Name[0] != '_' || h.Updated == 0 && e.Postponed == 0:
		h.Timing.Idle = 0
	case e.Postponed != 0:
		h.Timing = Timing{Resumed: e.Time, Postponed: e.Postponed}
	case !e.IsActivity():
		h.Timing.Idle = e.Time - h.Active()
	case e.Name == Deleted || e.Reason == Restored:
		h.Timing = Timing{}
	default:
		h.Timing.Idle = 0
	}
	h.Updated = e.Time
}

// IsMaintenance reports whether e is an error mark, a migration or a rebuild.
func (e *Envelope) IsMaintenance() bool {
	return e.Name == Marked || e.Name == Replaced && (e.Reason == Migrated || e.Reason == Rebuilt)
}

// IsActivity reports whether e restarts its machine's timer clock. Maintenance records do not,
// unless they postpone a timer. A tombstone that a migration rewrites does not either.
func (e *Envelope) IsActivity() bool {
	if e.Name == Deleted {
		prefix, _, _ := strings.Cut(CauseMigrated, "%")
		return !strings.HasPrefix(e.Cause, prefix)
	}
	return !e.IsMaintenance() || e.Postponed != 0
}

// appendField appends t to a list of fields, unless it is zero.
func (t Timing) appendField(list fieldList) fieldList {
	if t == (Timing{}) {
		return list
	}
	var buf [3 * binary.MaxVarintLen64]byte
	b := binary.AppendVarint(buf[:0], t.Idle)
	b = binary.AppendVarint(b, t.Resumed)
	return list.add(fieldTiming, binary.AppendVarint(b, t.Postponed))
}

func parseTiming(value []byte) Timing {
	r := wire.Reader{B: value}
	return Timing{Idle: r.Varint(), Resumed: r.Varint(), Postponed: r.Varint()}
}
