package etcd

import (
	"encoding/binary"
	"slices"

	"github.com/liap-tui/savepoint/engine"
)

// head is everything that is stored for a machine other than its events and snapshots.
type head struct {
	engine.Head
	counted   engine.Count // the key under which the machine is counted; its Machines field is 0
	snapshots []uint64     // the snapshots' seqs, ascending
	floor     uint64       // all events up to this seq have been removed
	changes   uint64       // the number of writes that removed or replaced something
	repaired  bool         // rebuilt by repair, so it has no token and is not counted
}

func (h *head) encode(machine string) string {
	b := make([]byte, 0, 112+len(h.Bytes)+2*len(h.snapshots))
	// The number has its own checksum, so that the machine's data can be found even if the rest of
	// the head is corrupt.
	b = append(b, seal(headKey+machine, binary.BigEndian.AppendUint64(nil, h.Number))...)
	for _, n := range []uint64{h.floor, h.Seq, h.Pos, uint64(h.counted.Kind), h.counted.Schema, h.changes} {
		b = binary.AppendUvarint(b, n)
	}
	b = append(b, h.Token[:]...)
	deleted := byte(0)
	if h.counted.Deleted {
		deleted = 1
	}
	b = appendBytes(append(b, deleted), h.counted.Phase)
	b = binary.AppendUvarint(b, uint64(len(h.snapshots)))
	last := uint64(0)
	for _, seq := range h.snapshots {
		b = binary.AppendUvarint(b, seq-last)
		last = seq
	}
	return seal(headKey+machine, append(b, h.Bytes...))
}

// numberBytes is the length of the machine's number and its checksum, at the start of a head.
const numberBytes = 12

// decodeHead returns a head that shares memory with value. If the head is corrupt, Err is set, and
// so is Number if it is still readable.
func decodeHead(machine string, value []byte) *head {
	h := &head{}
	if number, err := unseal(headKey+machine, value[:min(numberBytes, len(value))]); err == nil {
		h.Number = binary.BigEndian.Uint64(number)
	}
	body, err := unseal(headKey+machine, value)
	if err == nil {
		f := fields{rest: body}
		f.some(numberBytes)
		h.floor, h.Seq, h.Pos = f.number(), f.number(), f.number()
		h.counted.Kind, h.counted.Schema, h.changes = uint32(f.number()), f.number(), f.number()
		copy(h.Token[:], f.some(16))
		if deleted := f.some(1); !f.wrong {
			h.counted.Deleted = deleted[0] == 1
		}
		h.counted.Phase = string(f.bytes())
		last := uint64(0)
		for n := f.number(); n > 0 && !f.wrong; n-- {
			last += f.number()
			h.snapshots = append(h.snapshots, last)
		}
		h.Bytes, err = f.rest, f.err()
	}
	if err != nil {
		return &head{Head: engine.Head{Number: h.Number, Err: &engine.Damage{Machine: machine, Part: "head", Why: err}}}
	}
	return h
}

// addSnapshot adds seq to the head's list of snapshots, and reports whether it was already listed.
func (h *head) addSnapshot(seq uint64) bool {
	i, found := slices.BinarySearch(h.snapshots, seq)
	if !found {
		h.snapshots = slices.Insert(h.snapshots, i, seq)
	}
	return found
}

// dropSnapshot removes seq from the head's list of snapshots, and reports whether it was listed.
func (h *head) dropSnapshot(seq uint64) bool {
	i, found := slices.BinarySearch(h.snapshots, seq)
	if found {
		h.snapshots = slices.Delete(h.snapshots, i, i+1)
	}
	return found
}
