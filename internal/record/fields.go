package record

import "encoding/binary"

// Fields are pairs of a number and bytes, with which later releases extend an event, a head or a
// snapshot. A release skips an odd number that it does not know, and rejects an even one.

// The fields of an event.
const (
	fieldSeed      = 2 // even, because the event cannot be replayed without it
	fieldSalt      = 3
	fieldJoint     = 5
	fieldPostponed = 7
	fieldUnwalked  = 9
)

// The fields of a head. A snapshot may have fieldTiming too.
const (
	fieldLabels  = 7
	fieldTiming  = 9
	fieldDerived = 11
)

// A fieldList is an encoding that ends with a list of fields.
type fieldList struct {
	b     []byte
	count int // the index in b of the number of fields
}

// beginFields appends an empty list of fields to b.
func beginFields(b []byte) fieldList { return fieldList{append(b, 0), len(b)} }

func (l fieldList) add(number uint64, value []byte) fieldList {
	l.b[l.count]++
	l.b = binary.AppendUvarint(l.b, number)
	l.b = append(binary.AppendUvarint(l.b, uint64(len(value))), value...)
	return l
}

// appendFields appends the fields of an event that are set.
func (e *Envelope) appendFields(b []byte) []byte {
	list := beginFields(b)
	if len(e.Seed) > 0 {
		list = list.add(fieldSeed, e.Seed)
	}
	if len(e.Salt) > 0 {
		list = list.add(fieldSalt, e.Salt)
	}
	if e.Joint {
		list = list.add(fieldJoint, nil)
	}
	if e.Postponed != 0 {
		list = list.add(fieldPostponed, binary.AppendVarint(nil, e.Postponed))
	}
	if e.Unwalked {
		list = list.add(fieldUnwalked, nil)
	}
	return list.b
}
