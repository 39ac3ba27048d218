package record

import (
	"crypto/sha256"
	"encoding/binary"
	"math"

	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// Origins is the set of the machines from which a machine was forked, directly or through other
// forks. It is a Bloom filter, so it has a fixed size and reveals no ID. It is zero for a machine
// that is not a fork.
type Origins uint32

// UnknownOrigins may contain any machine. It is for a fork that is known only from its record.
const UnknownOrigins Origins = math.MaxUint32

// With returns the set that also contains the machine with the given ID.
func (o Origins) With(id string) Origins {
	sum := sha256.Sum256([]byte(id))
	for _, b := range sum[:5] {
		o |= 1 << (b % 32)
	}
	return o
}

// MayHave reports whether the machine with the given ID is in the set, or by rare chance seems to be.
func (o Origins) MayHave(id string) bool { return o != 0 && o.With(id) == o }

// appendField adds o to a list of extension fields. It does nothing if o is zero.
func (o Origins) appendField(list fieldList) fieldList {
	if o == 0 {
		return list
	}
	return list.add(fieldOrigins, binary.AppendUvarint(nil, uint64(o)))
}

func parseOrigins(value []byte) Origins { return Origins((&wire.Reader{B: value}).Uvarint()) }
