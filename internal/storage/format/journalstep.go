package format

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// StepWrite is one machine's part of a step as the journal stores it, with the machine number and
// the position that the engine assigned to it. Its slices refer to memory that the StepWrite does
// not own.
type StepWrite struct {
	Machine []byte
	Kind    uint32
	Schema  uint64
	Number  uint64 // the machine number
	Pos     uint64 // the position of record Seq
	Expect  uint64
	Seq     uint64
	Token   []byte // 16 bytes
	Head    []byte
	Drop    []uint64
	Events  []StepEvent
	Snaps   []StepSnapshot

	// The remaining fields occur only in a backup's log. A write that sets one of them never goes
	// into the journal.
	Purge   bool
	TrimTo  uint64
	Restore []StepRestored
}

// StepEvent is one record in a step.
type StepEvent struct {
	Time  int64
	Bytes []byte
}

// StepRestored is an event that was trimmed from a log earlier, and that a step puts back with its
// original seq and position.
type StepRestored struct {
	Seq, Pos uint64
	StepEvent
}

// StepSnapshot is one snapshot in a step.
type StepSnapshot struct {
	Seq   uint64
	Bytes []byte
}

// Append appends the write with a length prefix, so that a reader can skip it.
func (w *StepWrite) Append(dst []byte) []byte {
	at := len(dst)
	b := append(dst, 0, 0, 0, 0)
	b = appendBytes(b, w.Machine)
	b = binary.AppendUvarint(b, uint64(w.Kind))
	b = binary.AppendUvarint(b, w.Schema)
	b = binary.AppendUvarint(b, w.Number)
	b = binary.AppendUvarint(b, w.Pos)
	b = binary.AppendUvarint(b, w.Expect)
	b = binary.AppendUvarint(b, w.Seq-w.Expect)
	b = append(b, w.Token[:16]...)
	b = appendBytes(b, w.Head)
	b = binary.AppendUvarint(b, uint64(len(w.Drop)))
	for _, seq := range w.Drop {
		b = binary.AppendUvarint(b, seq)
	}
	b = binary.AppendUvarint(b, uint64(len(w.Events)))
	for i := range w.Events {
		b = binary.AppendVarint(b, w.Events[i].Time)
		b = appendBytes(b, w.Events[i].Bytes)
	}
	b = binary.AppendUvarint(b, uint64(len(w.Snaps)))
	for i := range w.Snaps {
		b = binary.AppendUvarint(b, w.Snaps[i].Seq)
		b = appendBytes(b, w.Snaps[i].Bytes)
	}
	b = w.appendFields(b)
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-4))
	return b
}

// AppendStepLen appends the start of a step: its number of writes.
func AppendStepLen(dst []byte, writes int) []byte {
	return binary.AppendUvarint(dst, uint64(writes))
}

// CutStepLen reads the number of writes of the step at the start of b.
func CutStepLen(b []byte) (writes int, rest []byte, err error) {
	n, k := binary.Uvarint(b)
	if k <= 0 || n > uint64(len(b)) {
		return 0, nil, errStep
	}
	return int(n), b[k:], nil
}

// CutWrite splits b, a sequence of encoded writes, into the first write and the rest. Both results
// alias b.
func CutWrite(b []byte) (write, rest []byte, err error) {
	if len(b) < 4 {
		return nil, nil, errStep
	}
	n := binary.BigEndian.Uint32(b)
	if uint64(n) > uint64(len(b)-4) {
		return nil, nil, errStep
	}
	return b[4 : 4+n], b[4+n:], nil
}

// Parse decodes a write that CutWrite returned. It reuses w's slices, and the byte slices in them
// alias b.
func (w *StepWrite) Parse(b []byte) error {
	r := wire.Reader{B: b}
	*w = StepWrite{Drop: w.Drop[:0], Events: w.Events[:0], Snaps: w.Snaps[:0], Restore: w.Restore[:0]}
	w.Machine = r.Bytes()
	w.Kind = uint32(r.Uvarint())
	w.Schema = r.Uvarint()
	w.Number = r.Uvarint()
	w.Pos = r.Uvarint()
	w.Expect = r.Uvarint()
	w.Seq = w.Expect + r.Uvarint()
	w.Token = r.Take(16)
	w.Head = r.Bytes()
	for n := r.Count(); n > 0; n-- {
		w.Drop = append(w.Drop, r.Uvarint())
	}
	for n := r.Count(); n > 0; n-- {
		w.Events = append(w.Events, StepEvent{Time: r.Varint(), Bytes: r.Bytes()})
	}
	for n := r.Count(); n > 0; n-- {
		w.Snaps = append(w.Snaps, StepSnapshot{Seq: r.Uvarint(), Bytes: r.Bytes()})
	}
	if !r.Bad && len(r.B) > 1 { // a single byte is the empty list
		if err := r.Fields(w.parseField); err != nil {
			return err
		}
		if r.Bad || len(r.B) > 0 {
			return errStep
		}
	}
	if r.Bad {
		return errStep
	}
	return SkipFields(r.B)
}

// PeekSeqs returns the fields Expect and Seq of an encoded write without parsing all of it. b is a
// result of CutWrite.
func PeekSeqs(b []byte) (expect, seq uint64) {
	r := wire.Reader{B: b}
	r.Bytes()
	for range 4 { // the numbers from Kind to Pos
		r.Uvarint()
	}
	expect = r.Uvarint()
	return expect, expect + r.Uvarint()
}

// AppendHead appends to dst a shortened copy of the encoded write b, which is a result of CutWrite.
// The copy keeps the fields up to Head. Its lists of dropped snapshots, events, snapshots and
// extension fields are empty.
func AppendHead(dst, b []byte) []byte {
	r := wire.Reader{B: b}
	r.Bytes()
	for range 6 { // the numbers from Kind to Seq
		r.Uvarint()
	}
	r.Take(16)
	r.Bytes()
	if r.Bad { // Parse reports it
		return append(dst, b...)
	}
	return append(append(dst, b[:len(b)-len(r.B)]...), 0, 0, 0, 0)
}

// GroupHeader is the start of a group: the engine's counters before the group's
// first step. The steps follow it, up to the end of the group's bytes.
type GroupHeader struct {
	Number   uint64 // last machine number assigned
	Pos      uint64 // last position assigned
	Machines uint64 // number of machines that exist
}

// Append appends the header.
func (g *GroupHeader) Append(dst []byte) []byte {
	b := append(dst, stepShape)
	b = binary.AppendUvarint(b, g.Number)
	b = binary.AppendUvarint(b, g.Pos)
	return AppendNoFields(binary.AppendUvarint(b, g.Machines))
}

// Cut reads the header of the group b and returns the steps after it.
func (g *GroupHeader) Cut(b []byte) (steps []byte, err error) {
	r := wire.Reader{B: b}
	shape := r.Byte()
	if shape != stepShape && shape != stepShapeOld && !r.Bad {
		return nil, fmt.Errorf("%w: group with unknown layout %d", ErrNewer, shape)
	}
	*g = GroupHeader{Number: r.Uvarint(), Pos: r.Uvarint(), Machines: r.Uvarint()}
	if shape == stepShape {
		if err := r.SkipFields(); err != nil {
			return nil, err
		}
	}
	if r.Bad {
		return nil, errStep
	}
	return r.B, nil
}

func (w *StepWrite) appendFields(b []byte) []byte {
	if !w.Purge && w.TrimTo == 0 && len(w.Restore) == 0 {
		return AppendNoFields(b)
	}
	var fields []byte
	n := uint64(0)
	add := func(number uint64, value []byte) {
		n++
		fields = appendBytes(binary.AppendUvarint(fields, number), value)
	}
	if w.Purge {
		add(fieldPurge, nil)
	}
	if w.TrimTo > 0 {
		add(fieldTrimTo, binary.AppendUvarint(nil, w.TrimTo))
	}
	if len(w.Restore) > 0 {
		var all []byte
		for i := range w.Restore {
			ev := &w.Restore[i]
			all = binary.AppendUvarint(binary.AppendUvarint(all, ev.Seq), ev.Pos)
			all = appendBytes(binary.AppendVarint(all, ev.Time), ev.Bytes)
		}
		add(fieldRestore, all)
	}
	return append(binary.AppendUvarint(b, n), fields...)
}

// parseField decodes one extension field of a write into w. It reports whether the field is known
// and valid.
func (w *StepWrite) parseField(number uint64, b []byte) bool {
	r := wire.Reader{B: b}
	switch number {
	case fieldPurge:
		w.Purge = true
	case fieldTrimTo:
		w.TrimTo = r.Uvarint()
	case fieldRestore:
		for len(r.B) > 0 {
			w.Restore = append(w.Restore, StepRestored{Seq: r.Uvarint(), Pos: r.Uvarint(), StepEvent: StepEvent{Time: r.Varint(), Bytes: r.Bytes()}})
		}
	default:
		return false
	}
	return !r.Bad
}

// The numbers of the extension fields of a write. In the layouts below, uv is a uvarint and ± is a
// zigzag varint.
const (
	fieldPurge   = 2 // empty
	fieldTrimTo  = 4 // uv
	fieldRestore = 6 // for each event: uv seq, uv pos, ± time, uv length, bytes
)

func appendBytes(b, v []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(v)))
	return append(b, v...)
}

var errStep = errors.New("a step in the journal is malformed: its fields do not match its length")

// The first byte of a journal group is its shape, or layout number. The numbers are part of the
// format and are never reused. In shape 1, which format 1 files use, neither the header nor the
// writes end with extension fields.
const (
	stepShapeOld = 1
	stepShape    = 3
)
