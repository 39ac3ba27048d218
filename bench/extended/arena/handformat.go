package arena

import (
	"encoding/binary"
	"math"
)

// This file encodes the rows of handServer. Numbers have a fixed size, and are little-endian.

// fireBit is set in the byte that holds an input's seat.
const fireBit = 1 << 3

// appendInputs appends the number of a tick's inputs, and four bytes for each.
func appendInputs(data []byte, inputs []input) []byte {
	data = append(data, uint8(len(inputs)))
	for _, in := range inputs {
		data = appendInput(data, in)
	}
	return data
}

func appendInput(data []byte, in input) []byte {
	first := in.Seat
	if in.Fire {
		first |= fireBit
	}
	return append(data, first, uint8(in.DX), uint8(in.DY), in.Aim)
}

// keyframe encodes the entire state of a match in play.
func keyframe(m *match) []byte {
	const fixedBytes, bodyBytes = 256, 23
	data := make([]byte, 0, fixedBytes+bodyBytes*(len(m.Drones)+len(m.Shots)))
	data = binary.LittleEndian.AppendUint64(data, m.Seed)
	data = appendWords(data, uint32(m.Tick), uint32(m.Length), m.LastID)
	for i := range m.Players {
		p := &m.Players[i]
		data = append(data, uint8(len(p.Account)))
		data = append(data, p.Account...)
		data = appendWords(data, math.Float32bits(p.X), math.Float32bits(p.Y), uint32(p.Score))
		data = binary.LittleEndian.AppendUint16(data, uint16(p.HP))
		data = append(data, uint8(p.Reload))
		data = appendInput(data, p.Input)
	}
	data = appendBodies(data, m.Drones)
	return appendBodies(data, m.Shots)
}

func appendBodies(data []byte, bodies []body) []byte {
	data = binary.LittleEndian.AppendUint16(data, uint16(len(bodies)))
	for i := range bodies {
		b := &bodies[i]
		data = appendWords(data, b.ID, math.Float32bits(b.X), math.Float32bits(b.Y), math.Float32bits(b.VX), math.Float32bits(b.VY))
		data = binary.LittleEndian.AppendUint16(data, uint16(b.HP))
		data = append(data, b.Owner)
	}
	return data
}

func appendWords(data []byte, words ...uint32) []byte {
	for _, w := range words {
		data = binary.LittleEndian.AppendUint32(data, w)
	}
	return data
}
