package layout

import (
	"encoding/binary"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// Counters holds the last numbers assigned, so that none is reused, and the number of machines.
// It is stored under buckets.CountersKey.
type Counters struct {
	Number   uint64 // last machine number assigned
	Pos      uint64 // last position assigned
	Machines uint64 // number of machines that exist
}

// countersLen is the encoded length of a Counters, not including the list of optional fields
// that follows it.
const countersLen = 24

func (c *Counters) Append(dst []byte) []byte {
	var b [countersLen + 1]byte // the last byte is the empty list of fields
	binary.BigEndian.PutUint64(b[0:], c.Number)
	binary.BigEndian.PutUint64(b[8:], c.Pos)
	binary.BigEndian.PutUint64(b[16:], c.Machines)
	return format.AppendValue(dst, &format.Header{Type: format.TypeCounters, Raw: uint32(len(b))}, b[:], nil)
}

func ParseCounters(b []byte) (c Counters, err error) {
	h, payload, err := format.ParseValue(b, LongestMeta)
	if err != nil {
		return c, err
	}
	if h.Type != format.TypeCounters || len(payload) < countersLen {
		return c, fmt.Errorf("value is a %s of %d bytes, not the machine number and position counters", h.Type, len(payload))
	}
	if err := format.SkipFields(payload[countersLen:]); err != nil {
		return c, err
	}
	return Counters{binary.BigEndian.Uint64(payload), binary.BigEndian.Uint64(payload[8:]), binary.BigEndian.Uint64(payload[16:])}, nil
}

// ReadCounters returns the counters in the buckets. Its error matches ErrCorrupt.
func ReadCounters(tx *buckets.Tx) (Counters, error) {
	c, err := ParseCounters(tx.Counters.Get(buckets.CountersKey))
	if err != nil {
		return c, fmt.Errorf("%w: counters: %w", engine.ErrCorrupt, err)
	}
	return c, nil
}

// FindMisplacedCounters returns an error if the counters are in another bucket. That bucket has then
// lost its own entries, and the checksums that would reveal the loss are missing too.
func FindMisplacedCounters(tx *buckets.Tx) error {
	for _, t := range tx.Summed() {
		if _, err := ParseCounters(t.Get(buckets.CountersKey)); err == nil {
			return fmt.Errorf("%w: the page of the counters has replaced that of bucket %s: %w", engine.ErrCorrupt, t.Name, errs.ErrSalvage)
		}
	}
	return nil
}

// LastNumber returns the highest machine number that has events or snapshots.
func LastNumber(tx *buckets.Tx) uint64 {
	var last uint64
	for _, t := range []*buckets.Tree{&tx.Events, &tx.Snapshots} {
		cur := t.Cursor()
		k, v := cur.Last()
		for k != nil && !buckets.HeaderMatchesKey(k, v) {
			k, v = cur.Prev()
		}
		if n, _, _, ok := buckets.SplitValueKey(k); ok {
			last = max(last, n)
		}
	}
	return last
}

// RebuildCounters rebuilds the counters from the heads and the keys of events and snapshots.
func RebuildCounters(tx *buckets.Tx) Counters {
	c := Counters{Number: LastNumber(tx)}
	cur := tx.Machines.Cursor()
	for k, v := cur.First(); k != nil; k, v = cur.Next() {
		c.Machines++
		if h, err := ParseHead(v, k); err == nil {
			c.Number = max(c.Number, h.Number)
			c.Pos = max(c.Pos, h.Pos)
		}
	}
	c.Number += CounterSlack
	c.Pos += CounterSlack
	return c
}

// CounterSlack is added to rebuilt counters: purged machines may have used numbers
// and positions above the highest ones that are found.
const CounterSlack = 1 << 40

// Follows checks that the journal continues from the buckets. w is a machine's oldest write in the journal, before is the machine's
// head in the buckets, and c holds the counters in the buckets. Follows returns an error unless w
// continues from that head. If w creates the machine, its machine number must be higher than the
// last one that c records.
func (c Counters) Follows(w *format.StepWrite, before *Head) error {
	continuesHead := before.Number == w.Number && before.Seq == w.Expect
	createsMachine := before.Number == 0 && w.Expect == 0 && w.Number > c.Number
	if continuesHead || createsMachine {
		return nil
	}
	return fmt.Errorf("%w: machine %q has number %d and is at seq %d, but the journal expects number %d and seq %d", ErrJournalDiffers, w.Machine, before.Number, before.Seq, w.Number, w.Expect)
}

// ErrJournalDiffers means that the journal does not continue from the state in the buckets.
var ErrJournalDiffers = fmt.Errorf("%w: the journal does not continue from the point where the checkpointed data ends", engine.ErrDamaged)
