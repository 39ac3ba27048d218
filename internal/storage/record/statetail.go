package record

import (
	"encoding/binary"
	"errors"

	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// StateTail represents a state as an earlier state plus its tail: the records that must be replayed
// on it. It is stored in place of an encoded state. An application uses it to store a state that it
// cannot compute, because only the Apply methods of an older version of the kind could replay those
// records.
type StateTail struct {
	Seq     uint64 // State is the state right after this record
	Version uint64 // schema version of State
	State   []byte
	Records [][]byte // canonical bytes of the records Seq+1, Seq+2, ...
}

// stateTailPrefix is the first byte of a StateTail. msgpack never uses this byte.
const stateTailPrefix = 0xc1

// IsStateTail reports whether b, a stored state, is a StateTail.
func IsStateTail(b []byte) bool { return len(b) > 0 && b[0] == stateTailPrefix }

// StateTailEnd returns the seq of the last record in b, a stored state, or 0 if b is no StateTail.
func StateTailEnd(b []byte) uint64 {
	var s StateTail
	if !IsStateTail(b) || s.Parse(b) != nil {
		return 0
	}
	return s.Seq + uint64(len(s.Records))
}

// Append appends the encoding of s to dst.
func (s *StateTail) Append(dst []byte) []byte {
	b := binary.AppendUvarint(append(dst, stateTailPrefix), s.Seq)
	b = binary.AppendUvarint(b, s.Version)
	b = append(binary.AppendUvarint(b, uint64(len(s.State))), s.State...)
	for _, r := range s.Records {
		b = append(binary.AppendUvarint(b, uint64(len(r))), r...)
	}
	return b
}

// Parse decodes a StateTail. State and Records alias b.
func (s *StateTail) Parse(b []byte) error {
	if !IsStateTail(b) {
		return errors.New("the value has the wrong format: expected an encoded state, followed by the records to replay on that state")
	}
	r := wire.Reader{B: b[1:]}
	*s = StateTail{Seq: r.Uvarint(), Version: r.Uvarint(), State: r.Bytes()}
	for len(r.B) > 0 && !r.Bad {
		s.Records = append(s.Records, r.Bytes())
	}
	if r.Bad {
		return errors.New("the list of records that is stored with the state is truncated")
	}
	return nil
}
