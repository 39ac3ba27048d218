package postgres

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/liap-tui/savepoint/engine"
)

// Every value has its own checksum, because PostgreSQL verifies page checksums only if the cluster
// was created with them. The checksum also covers the machine and the seq, so that an otherwise
// intact value in the wrong row is detected.

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum returns the checksum of one of a machine's values, as stored in the database.
func checksum(machine string, seq uint64, bytes []byte) int32 {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], seq)
	sum := crc32.Update(crc32.Checksum(bytes, castagnoli), castagnoli, b[:])
	return int32(crc32.Update(sum, castagnoli, []byte(machine)))
}

// headChecksum returns the checksum of a head.
func headChecksum(machine string, seq uint64, token, bytes []byte) int32 {
	return int32(crc32.Update(uint32(checksum(machine, seq, bytes)), castagnoli, token))
}

var errChecksum = errors.New("checksum mismatch: the stored bytes differ from those that were written")

func damage(machine, part string, seq uint64) error {
	return &engine.Damage{Machine: machine, Part: part, Seq: seq, Why: errChecksum}
}

// storedPhase returns the phase under which a machine is stored and counted. A name of more than
// 255 bytes is too long for an index, and is replaced by engine.OtherPhases.
func storedPhase(phase string) []byte {
	if len(phase) > 255 {
		phase = engine.OtherPhases
	}
	return []byte(phase)
}

// notNil returns b, or an empty slice if b is nil, so that it is not stored as NULL.
func notNil(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}
