package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/errs"
)

// ErrNewer indicates data in a format that only a newer release can read. The data is not corrupt.
var ErrNewer = engine.ErrNewer

// errEncrypted is returned when parsing a value that a Secret has encrypted.
var errEncrypted = fmt.Errorf("%w: the machine is encrypted with its own key: %w", ErrNewer, errs.ErrKeyStore)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errSeal is returned for bytes with a wrong checksum.
var errSeal = errors.New("checksum mismatch")

// seal appends a checksum to b: the CRC-32C of owner, which is the machine's key, and of b[from:].
// Including the key prevents one machine's data from being accepted as another's.
func seal(b []byte, from int, owner string) []byte {
	end := len(b)
	b = append(b, owner...) // use b as scratch space, because []byte(owner) would allocate
	sum := crc32.Update(crc32.Update(0, castagnoli, b[end:]), castagnoli, b[from:end])
	return binary.BigEndian.AppendUint32(b[:end], sum)
}

// unseal checks and removes the checksum that seal appended.
func unseal(b []byte, owner string) ([]byte, error) {
	if len(b) < 4 {
		return nil, errSeal
	}
	body := b[:len(b)-4]
	sum := crc32.Update(crc32.Update(0, castagnoli, []byte(owner)), castagnoli, body)
	if sum != binary.BigEndian.Uint32(b[len(body):]) {
		return nil, errSeal
	}
	return body, nil
}
