package record

import (
	"encoding/binary"

	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// A Transaction identifies a write to several machines, and is the same in all of its records. It
// names none of the machines, so it reveals nothing about one that has been purged or erased.
//
// It is the zero value in a joint record that commit 012782b3 or an earlier release has written or redacted.
type Transaction struct {
	ID       uint64 // random, and not 0
	Machines uint32 // how many machines it has added records to
	// Span is at least the number of positions that it has used. It is 0 after an import, which
	// does not keep the records together.
	Span uint32
}

// appendField adds the field that marks a record as joint, with t as its value.
func (t Transaction) appendField(list fieldList) fieldList {
	if t.ID == 0 {
		return list.add(fieldJoint, nil)
	}
	var buf [8 + 2*binary.MaxVarintLen32]byte
	b := binary.BigEndian.AppendUint64(buf[:0], t.ID)
	b = binary.AppendUvarint(b, uint64(t.Machines))
	return list.add(fieldJoint, binary.AppendUvarint(b, uint64(t.Span)))
}

// parseTransaction returns the zero value if value is empty or truncated.
func parseTransaction(value []byte) Transaction {
	r := wire.Reader{B: value}
	t := Transaction{ID: r.Fixed64(), Machines: r.Uint32(), Span: r.Uint32()}
	if r.Bad || t.ID == 0 {
		return Transaction{}
	}
	return t
}
