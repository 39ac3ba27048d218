package record

import (
	"encoding/binary"
	"strings"

	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// Timing is the part of a head or a snapshot that keeps maintenance and rollbacks from changing how
// much time a player has left on a timer. It is derived from the records, and is zero for most
// machines. All values are in microseconds.
type Timing struct {
	// Idle is the time between the latest record that counts as activity and the latest record of
	// any type. It is 0 unless the latest record is maintenance, such as a migration; see
	// Envelope.IsActivity.
	Idle int64
	// Resumed is the time at which the machine went back to an earlier state. A timer that was
	// already due at that time is delayed by the duration Postponed.
	Resumed, Postponed int64
}

// Active returns the time of the machine's last activity. It ignores maintenance records, such as
// migrations; see Envelope.IsActivity.
func (h *Head) Active() int64 { return h.Updated - h.Timing.Idle }

// FollowTime updates Updated, Timing and Bounds to account for e, the machine's next record.
func (h *Head) FollowTime(e *Envelope) {
	switch {
	case e.Name == "" || e.Name[0] != '_' || (h.Updated == 0 && e.Postponed == 0):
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
	h.Bounds.follow(h.Updated, e)
	h.Updated = e.Time
}

// IsMaintenance reports whether e is an error mark, a migration or a rebuild.
func (e *Envelope) IsMaintenance() bool {
	return e.Name == Marked || (e.Name == Replaced && (e.Reason == Migrated || e.Reason == Rebuilt))
}

// IsActivity reports whether e counts as activity, which restarts the clock for its machine's
// timer. A maintenance record (see IsMaintenance) counts only if it postpones a timer. A deletion
// record does not count if a migration wrote it.
func (e *Envelope) IsActivity() bool {
	if e.Name == Deleted {
		prefix, _, _ := strings.Cut(CauseMigrated, "%")
		return !strings.HasPrefix(e.Cause, prefix)
	}
	return !e.IsMaintenance() || e.Postponed != 0
}

// appendField adds t to a list of extension fields. It does nothing if t is zero.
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
