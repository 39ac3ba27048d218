package arena

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
)

const (
	accounts  = 1000
	viewRange = 300
)

// matchSetup returns the ID and the setup of the nth match.
func matchSetup(n, length int) (id string, s setup) {
	s = setup{Seed: uint64(n), Length: length}
	for seat := range s.Accounts {
		s.Accounts[seat] = fmt.Sprintf("p%05d", (seats*n+seat)%accounts)
	}
	return fmt.Sprintf("m%07d", n), s
}

// clients stand in for the eight connections of a room. They send inputs and receive frames.
type clients struct {
	random *rand.Rand
	sent   []input
	frame  []byte
}

func newClients(n int) *clients { return &clients{random: rand.New(rand.NewPCG(uint64(n), 0))} }

// inputs returns the inputs for the next tick, which are valid until the next call. A player sends
// one at half of the ticks, and fires with three in four.
func (c *clients) inputs() []input {
	c.sent = c.sent[:0]
	for seat := range uint8(seats) {
		bits := c.random.Uint64()
		if bits>>63 == 0 {
			continue
		}
		c.sent = append(c.sent, input{
			Seat: seat, DX: int8(bits), DY: int8(bits >> 8), Aim: uint8(bits >> 16), Fire: (bits>>24)%4 != 0,
		})
	}
	return c.sent
}

// show encodes a frame for each player, with the bodies in that player's range.
func (c *clients) show(m *match) {
	for seat := range m.Players {
		p := &m.Players[seat]
		frame := binary.LittleEndian.AppendUint32(c.frame[:0], uint32(m.Tick))
		frame = appendVisible(frame, m.Drones, p)
		c.frame = appendVisible(frame, m.Shots, p)
	}
}

func appendVisible(frame []byte, bodies []body, p *player) []byte {
	const steps = 16 // for each unit of the field
	x, y := p.X, p.Y
	for i := range bodies {
		b := &bodies[i]
		if b.squaredDistance(x, y) < viewRange*viewRange {
			frame = binary.LittleEndian.AppendUint16(frame, uint16(b.ID))
			frame = binary.LittleEndian.AppendUint16(frame, uint16(steps*b.X))
			frame = binary.LittleEndian.AppendUint16(frame, uint16(steps*b.Y))
		}
	}
	return frame
}
