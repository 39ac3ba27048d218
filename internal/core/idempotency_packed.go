package core

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// packedKeys holds the keys that precede Machine.keys, in about a third of the memory. A machine
// packs all but its latest key when it rests. A write with a new key leaves them packed.
type packedKeys struct {
	n     int
	bytes string
	acks  []*Ack   // of the keys with packedAck
	last  KnownKey // without its name; each key is packed relative to the previous one
}

// The flags of a packed key.
const (
	packedShared    = 1 << iota // see KnownKey.shared
	packedUnclaimed             // see KnownKey.unclaimed
	packedAck                   // its Ack differs from the previous one
	packedResult                // its version, life or phase differs, and follows
)

// Keys returns all idempotency keys that a locked machine remembers.
func (m *Machine) Keys() []KnownKey {
	if m.packed != nil {
		m.setKeys(append(m.packed.unpack(len(m.keys)+1), m.keys...))
		shareAcks(m.keys)
	}
	return m.keys
}

// keysFor returns the keys that a write with the key name needs: all of them if it may repeat or
// displace one, and otherwise at least the latest.
func (m *Machine) keysFor(name string) []KnownKey {
	if p := m.packed; p != nil && (p.n+len(m.keys) >= MaxKeys || strings.Contains(p.bytes, name)) {
		return m.Keys()
	}
	return m.keys
}

func (m *Machine) setKeys(keys []KnownKey) { m.keys, m.packed = keys, nil }

// packKeys packs all but the latest key of a locked machine.
func (m *Machine) packKeys() {
	latest := len(m.keys) - 1
	if latest < 1 {
		return
	}
	shareAcks(m.keys)
	if m.packed == nil {
		m.packed = new(packedKeys)
	}
	b := make([]byte, 0, 256)
	for i := range latest {
		b = m.packed.add(b, &m.keys[i])
	}
	m.packed.bytes += string(b)
	k := m.keys[latest]
	k.Name = strings.Clone(k.Name) // It may be a part of bytes that were unpacked.
	k.acks = min(k.acks, 1)        // m.packed counts the others.
	m.keys = append(make([]KnownKey, 0, 2), k)
}

// add appends the packed form of k to b, which the caller must append to p.bytes.
func (p *packedKeys) add(b []byte, k *KnownKey) []byte {
	last := &p.last
	newResult := k.Version != last.Version || k.Life != last.Life || k.Phase != last.Phase
	b = append(b, flagIf(k.shared, packedShared)|flagIf(k.unclaimed, packedUnclaimed)|
		flagIf(k.ack != last.ack, packedAck)|flagIf(newResult, packedResult))
	b = append(binary.AppendUvarint(b, uint64(len(k.Name))), k.Name...)
	for _, hash := range [...]uint64{k.Sum, k.Actor, k.Player} {
		b = binary.BigEndian.AppendUint64(b, hash)
	}
	for _, step := range [...]int64{int64(k.Seq - last.Seq), int64(k.pos - last.pos), k.Time - last.Time} {
		b = binary.AppendVarint(b, step)
	}
	if newResult {
		b = binary.AppendUvarint(binary.AppendUvarint(b, k.Version), k.Life)
		b = append(binary.AppendUvarint(b, uint64(len(k.Phase))), k.Phase...)
	}
	if k.ack != last.ack {
		p.acks = append(p.acks, k.ack)
	}
	p.n++
	p.last = *k
	p.last.Name = ""
	return b
}

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

// unpack returns the keys, with room for more. Their names share the memory of p.
func (p *packedKeys) unpack(more int) []KnownKey {
	r := wire.Reader{B: []byte(p.bytes)}
	keys, acks := slices.Grow([]KnownKey(nil), p.n+more), p.acks
	var k KnownKey
	for range p.n {
		flags := r.Byte()
		k.shared, k.unclaimed = flags&packedShared != 0, flags&packedUnclaimed != 0
		name := len(r.Bytes())
		end := len(p.bytes) - len(r.B)
		k.Name = p.bytes[end-name : end]
		k.Sum, k.Actor, k.Player = r.Fixed64(), r.Fixed64(), r.Fixed64()
		k.Seq += uint64(r.Varint())
		k.pos += uint64(r.Varint())
		k.Time += r.Varint()
		if flags&packedResult != 0 {
			k.Version, k.Life, k.Phase = r.Uvarint(), r.Uvarint(), r.String()
		}
		if flags&packedAck != 0 {
			k.ack, acks = acks[0], acks[1:]
		}
		keys = append(keys, k)
	}
	return keys
}

// size estimates the memory of p, which may be nil.
func (p *packedKeys) size() int64 {
	if p == nil {
		return 0
	}
	return 160 + codec.Allocated(int64(len(p.bytes))) + int64(len(p.acks))*ackBytes
}
