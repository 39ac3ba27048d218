package bolt

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// storedHead is a machine's head in its stored form. The value's header contains the machine
// number, seq, kind and schema version. The payload consists of the engine's fields, in big-endian
// byte order and with the lengths in bytes shown here, followed by the caller's part
// (engine.Write.Head):
//
//	+-------------+----------+-------+----------+---------+---------+----------+
//	| crc of the  | number 8 | pos 8 | token 16 | trims 4 | edits 4 | caller's |
//	|  key 4      |          |       |          |         |         |   part   |
//	+-------------+----------+-------+----------+---------+---------+----------+
//
// The CRC-32C of the key detects a head that is stored under another machine's key. The number is
// stored twice so that it can be trusted even if other parts are corrupt.
//
// In an encrypted head, the token (a digest of the records) and the caller's part are encrypted
// together and follow the other fields.
type storedHead struct {
	kind   uint32
	schema uint64
	number uint64
	seq    uint64
	pos    uint64
	token  [16]byte
	trims  uint32 // increases when events are removed or restored
	edits  uint32 // increases when a snapshot is removed, replaced, or stored for a seq that the machine had already reached
	bytes  []byte // the caller's part

	// These two fields are decoded from bytes by phaseNames.set. They are set only where they are
	// needed to count machines.
	phase   string
	deleted bool
}

const headPartLen = 44

// append encodes h as the head for the machine key, and appends it to dst. The head is encrypted
// unless s is nil. part is scratch memory.
func (h *storedHead) append(dst, key []byte, part *[headPartLen]byte, s *format.Sealer) []byte {
	binary.BigEndian.PutUint32(part[0:], keySum(key))
	binary.BigEndian.PutUint64(part[4:], h.number)
	binary.BigEndian.PutUint64(part[12:], h.pos)
	copy(part[20:], h.token[:])
	binary.BigEndian.PutUint32(part[36:], h.trims)
	binary.BigEndian.PutUint32(part[40:], h.edits)
	header := format.Header{Type: format.TypeHead, Kind: h.kind, Number: h.number, Seq: h.seq, Schema: h.schema, Raw: uint32(headPartLen + len(h.bytes))}
	if s == nil {
		return format.AppendValue(dst, &header, part[:], h.bytes)
	}
	open := append(part[:20], part[36:]...)
	return format.AppendValue(dst, &header, open, s.Seal(&header, h.token[:], h.bytes, open, key))
}

// parseHead verifies and decodes the stored head of key. h.bytes aliases b. If the head is corrupt
// but its key checksum and both copies of its number agree, h.number is still set, so that the
// machine's items can be found. For an encrypted head, the token and the caller's part are left
// unset; see [openHead].
func parseHead(b, key []byte) (h storedHead, err error) {
	header, payload, err := format.ParseSealed(b, maxValue)
	if err != nil {
		if len(b) >= format.HeaderLen+headPartLen {
			header, payload = format.PeekHeader(b), b[format.HeaderLen:]
			keyMatches := binary.BigEndian.Uint32(payload) == keySum(key)
			numbersAgree := binary.BigEndian.Uint64(payload[4:]) == header.Number
			if keyMatches && numbersAgree {
				h.number = header.Number
			}
		}
		return h, err
	}
	open := headPartLen
	length := int64(header.Raw)
	if header.Flags == format.FlagEncrypted {
		open = format.OpenHeadLen
		length = length - headPartLen + format.OpenHeadLen + format.SealedLen + int64(len(h.token))
	} else if header.Flags != 0 {
		length = -1
	}
	if header.Type != format.TypeHead || header.Codec != format.Raw || length != int64(len(payload)) {
		return h, fmt.Errorf("value is a %s, not a head", header.Type)
	}
	if header.Raw < headPartLen {
		return h, fmt.Errorf("head is too short: %d bytes", len(payload))
	}
	if binary.BigEndian.Uint32(payload) != keySum(key) {
		return h, fmt.Errorf("head belongs to another machine")
	}
	if number := binary.BigEndian.Uint64(payload[4:]); number != header.Number || number == 0 {
		return h, fmt.Errorf("head has machine number %d in its header and %d in its payload; they must be equal and nonzero", header.Number, number)
	}
	h = storedHead{kind: header.Kind, schema: header.Schema, number: header.Number, seq: header.Seq,
		pos: binary.BigEndian.Uint64(payload[12:]), trims: binary.BigEndian.Uint32(payload[open-8:]),
		edits: binary.BigEndian.Uint32(payload[open-4:])}
	if header.Flags == 0 {
		copy(h.token[:], payload[20:])
		h.bytes = payload[headPartLen:]
	}
	return h, nil
}

// openHead is like parseHead, but also decrypts the token and the caller's part. Decrypted data
// does not alias b.
func openHead(b, key []byte, keys *format.Keyring) (storedHead, error) {
	h, err := parseHead(b, key)
	if err != nil || h.bytes != nil {
		return h, err
	}
	header, payload := format.PeekHeader(b), b[format.HeaderLen:]
	open := payload[:format.OpenHeadLen]
	opened, _, err := keys.Open(nil, &header, payload[len(open):], open, key)
	if err != nil {
		return storedHead{number: h.number}, err
	}
	n := copy(h.token[:], opened)
	h.bytes = opened[n:]
	return h, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func keySum(key []byte) uint32 { return crc32.Checksum(key, castagnoli) }

// headOfWrite returns the head that the machine has after the journaled write w.
func headOfWrite(w *format.StepWrite) storedHead {
	h := storedHead{kind: w.Kind, schema: w.Schema, number: w.Number, seq: w.Seq, pos: w.Pos, bytes: w.Head}
	copy(h.token[:], w.Token)
	return h
}

// public converts h to an engine.Head. The result's Bytes field aliases h.bytes.
func (h *storedHead) public() engine.Head {
	return engine.Head{Number: h.number, Seq: h.seq, Pos: h.pos, Token: h.token, Bytes: h.bytes}
}

// group returns the category under which the machine is counted in [Engine.Counts]: its kind,
// schema version and phase, and whether it is deleted.
func (h *storedHead) group() engine.Count {
	return engine.Count{Kind: h.kind, Schema: h.schema, Phase: h.phase, Deleted: h.deleted}
}

// machineOf returns the key of the machine with the given number. It returns "" if that machine no
// longer exists, in which case no events are stored under the number either.
func (tx *txn) machineOf(number uint64) (string, error) {
	b := tx.numbers.get(appendNumberKey(nil, number))
	if b == nil {
		k, _ := tx.events.cursor().seek(appendValueKey(nil, number, 0))
		if n, _, _, ok := splitValueKey(k); ok && n == number {
			return "", fmt.Errorf("machine number %d has events, but the entry that maps the number to a machine ID is missing", number)
		}
		return "", nil
	}
	h, payload, err := format.ParseValue(b, maxKey)
	matchesKey := h.Type == format.TypeNumber && h.Number == number
	if err == nil && !matchesKey {
		err = fmt.Errorf("the entry that maps the number to a machine ID has the wrong header: type %s, machine number %d", h.Type, h.Number)
	}
	if err != nil {
		return "", fmt.Errorf("machine number %d: %w", number, err)
	}
	return string(payload), nil
}

// appendNumberKey appends the key for a machine number in bucket numbers, which maps each machine's
// number to its key.
func appendNumberKey(b []byte, number uint64) []byte { return binary.BigEndian.AppendUint64(b, number) }
