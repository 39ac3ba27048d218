package arena

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"iter"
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

// A link connects players to a match that runs in real time.
type link interface {
	// send passes an input to the next tick.
	send(account string, in input) error
	// frames yields a player's latest frame after each tick, until the match is paid.
	frames(ctx context.Context, account string) iter.Seq2[[]byte, error]
}

// connect stands in for the connection of one player, who answers each frame, until the match ends.
func connect(ctx context.Context, l link, s setup, seat uint8) error {
	random, account := rand.New(rand.NewPCG(s.Seed, uint64(seat))), s.Accounts[seat]
	for _, err := range l.frames(ctx, account) {
		if in, ok := drawInput(random, seat); ok && err == nil {
			err = l.send(account, in)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// drawInput returns what a player does at a tick. A player sends an input at half of the ticks, and
// fires with three in four.
func drawInput(random *rand.Rand, seat uint8) (in input, ok bool) {
	bits := random.Uint64()
	in = input{Seat: seat, DX: int8(bits), DY: int8(bits >> 8), Aim: uint8(bits >> 16), Fire: (bits>>24)%4 != 0}
	return in, bits>>63 != 0
}

// clients are the eight players of a match that is played without sleeping.
type clients struct {
	random *rand.Rand
	sent   []input
}

func newClients(n int) *clients { return &clients{random: rand.New(rand.NewPCG(uint64(n), 0))} }

// inputs returns the inputs for the next tick, which are valid until the next call.
func (c *clients) inputs() []input {
	c.sent = c.sent[:0]
	for seat := range uint8(seats) {
		if in, ok := drawInput(c.random, seat); ok {
			c.sent = append(c.sent, in)
		}
	}
	return c.sent
}

// frame encodes the bodies in a player's range. The result is new, because a connection keeps it.
func (m *match) frame(account string) ([]byte, error) {
	for seat := range m.Players {
		if p := &m.Players[seat]; p.Account == account {
			var buffer [2048]byte
			frame := binary.LittleEndian.AppendUint32(buffer[:0], uint32(m.Tick))
			frame = appendVisible(frame, m.Drones, p)
			return bytes.Clone(appendVisible(frame, m.Shots, p)), nil
		}
	}
	return nil, fmt.Errorf("%s does not play this match", account)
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
