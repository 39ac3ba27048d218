package layout

import (
	"encoding/binary"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// Head is a machine's head in its stored form. The value's header contains the machine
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
type Head struct {
	Kind   uint32
	Schema uint64
	Number uint64
	Seq    uint64
	Pos    uint64
	Token  [16]byte
	Trims  uint32 // increases when events are removed or restored
	Edits  uint32 // increases when a snapshot is removed, replaced, or stored for a seq that the machine had already reached
	Bytes  []byte // the caller's part

	// These two fields are decoded from bytes by PhaseNames.Set. They are set only where they are
	// needed to count machines.
	phase   string
	deleted bool
}

// Append encodes h as the head for the machine key, and appends it to dst. The head is encrypted
// unless s is nil. part is scratch memory.
func (h *Head) Append(dst, key []byte, part *[format.HeadPartLen]byte, s *format.Sealer) []byte {
	binary.BigEndian.PutUint32(part[0:], buckets.KeySum(key))
	binary.BigEndian.PutUint64(part[4:], h.Number)
	binary.BigEndian.PutUint64(part[12:], h.Pos)
	copy(part[20:], h.Token[:])
	binary.BigEndian.PutUint32(part[36:], h.Trims)
	binary.BigEndian.PutUint32(part[40:], h.Edits)
	header := format.Header{Type: format.TypeHead, Kind: h.Kind, Number: h.Number, Seq: h.Seq, Schema: h.Schema, Raw: uint32(format.HeadPartLen + len(h.Bytes))}
	if s == nil {
		return format.AppendValue(dst, &header, part[:], h.Bytes)
	}
	open := append(part[:20], part[36:]...)
	return format.AppendValue(dst, &header, open, s.Seal(&header, h.Token[:], h.Bytes, open, key))
}

// ParseHead verifies and decodes the stored head of key. h.Bytes aliases b. If the head is corrupt
// but its key checksum and both copies of its number agree, h.number is still set, so that the
// machine's items can be found. For an encrypted head, the token and the caller's part are left
// unset; see [OpenHead].
func ParseHead(b, key []byte) (h Head, err error) {
	header, payload, err := format.ParseSealed(b, MaxValue)
	if err != nil {
		if len(b) >= format.HeaderLen+format.HeadPartLen {
			header, payload = format.PeekHeader(b), b[format.HeaderLen:]
			keyMatches := binary.BigEndian.Uint32(payload) == buckets.KeySum(key)
			numbersAgree := binary.BigEndian.Uint64(payload[4:]) == header.Number
			if keyMatches && numbersAgree {
				h.Number = header.Number
			}
		}
		return h, err
	}
	open := format.HeadPartLen
	length := int64(header.Raw)
	if header.Flags == format.FlagEncrypted {
		open = format.OpenHeadLen
		length = length - format.HeadPartLen + format.OpenHeadLen + format.SealedLen + int64(len(h.Token))
	} else if header.Flags != 0 {
		length = -1
	}
	if header.Type != format.TypeHead || header.Codec != format.Raw || length != int64(len(payload)) {
		return h, fmt.Errorf("value is a %s, not a head", header.Type)
	}
	if header.Raw < format.HeadPartLen {
		return h, fmt.Errorf("head is too short: %d bytes", len(payload))
	}
	if binary.BigEndian.Uint32(payload) != buckets.KeySum(key) {
		return h, fmt.Errorf("head belongs to another machine")
	}
	if number := binary.BigEndian.Uint64(payload[4:]); number != header.Number || number == 0 {
		return h, fmt.Errorf("head has machine number %d in its header and %d in its payload; they must be equal and nonzero", header.Number, number)
	}
	h = Head{Kind: header.Kind, Schema: header.Schema, Number: header.Number, Seq: header.Seq,
		Pos: binary.BigEndian.Uint64(payload[12:]), Trims: binary.BigEndian.Uint32(payload[open-8:]),
		Edits: binary.BigEndian.Uint32(payload[open-4:])}
	if header.Flags == 0 {
		copy(h.Token[:], payload[20:])
		h.Bytes = payload[format.HeadPartLen:]
	}
	return h, nil
}

// OpenHead is like ParseHead, but also decrypts the token and the caller's part. Decrypted data
// does not alias b.
func OpenHead(b, key []byte, keys *format.Keyring) (Head, error) {
	h, err := ParseHead(b, key)
	if err != nil || h.Bytes != nil {
		return h, err
	}
	header, payload := format.PeekHeader(b), b[format.HeaderLen:]
	open := payload[:format.OpenHeadLen]
	opened, _, err := keys.Open(nil, &header, payload[len(open):], open, key)
	if err != nil {
		return Head{Number: h.Number}, err
	}
	n := copy(h.Token[:], opened)
	h.Bytes = opened[n:]
	return h, nil
}

// HeadOfWrite returns the head that the machine has after the journaled write w.
func HeadOfWrite(w *format.StepWrite) Head {
	h := Head{Kind: w.Kind, Schema: w.Schema, Number: w.Number, Seq: w.Seq, Pos: w.Pos, Bytes: w.Head}
	copy(h.Token[:], w.Token)
	return h
}

// Public converts h to an engine.Head. The result's Bytes field aliases h.Bytes.
func (h *Head) Public() engine.Head {
	return engine.Head{Number: h.Number, Seq: h.Seq, Pos: h.Pos, Token: h.Token, Bytes: h.Bytes}
}

// Group returns the category under which the machine is counted in [Engine.Counts]: its kind,
// schema version and phase, and whether it is deleted.
func (h *Head) Group() engine.Count {
	return engine.Count{Kind: h.Kind, Schema: h.Schema, Phase: h.phase, Deleted: h.deleted}
}
