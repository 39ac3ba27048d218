package arena

import (
	"math"
	"slices"
	"time"
)

const (
	// MatchTicks is the length of a match, which is ten minutes.
	MatchTicks = 12_000

	ticksPerSecond = 20
	tickTime       = time.Second / ticksPerSecond
	tickSeconds    = float32(1) / ticksPerSecond

	seats       = 8
	fieldSize   = 1000
	fullHealth  = 100
	firstDrones = 150
	droneReach  = 8
	droneDamage = 10
	reloadTicks = 3
	shotSpeed   = 300 // units a second
	shotTicks   = 30
	shotReach   = 10
	shotDamage  = 34
)

// A match is the state of one game. Its rules are deterministic.
type match struct {
	Tick, Length int
	Seed         uint64 // the state of the random numbers
	LastID       uint32
	Players      [seats]player
	Drones       []body
	Shots        []body
	Paid         bool
}

type player struct {
	Account string
	X, Y    float32
	HP      int16
	Score   int32
	Reload  int8 // ticks until the next shot
	Input   input
}

// A body is a drone or a shot.
type body struct {
	ID           uint32
	X, Y, VX, VY float32
	HP           int16 // a shot loses one at each tick
	Owner        uint8 // the seat that a drone chases, or that fired a shot
}

// An input sets a player's controls, which stay that way until the next one.
type input struct {
	Seat   uint8
	DX, DY int8
	Aim    uint8 // in 256ths of a turn
	Fire   bool
}

// A setup determines the first state of a match.
type setup struct {
	Seed     uint64
	Length   int
	Accounts [seats]string
}

func newMatch(s setup) match {
	m := match{Seed: s.Seed, Length: s.Length}
	for seat, account := range s.Accounts {
		m.Players[seat].Account = account
		m.revive(&m.Players[seat])
	}
	for len(m.Drones) < firstDrones {
		m.addDrone()
	}
	return m
}

func (m *match) ended() bool { return m.Length > 0 && m.Tick == m.Length }

// advance simulates one tick.
func (m *match) advance(inputs []input) {
	m.Tick++
	for _, in := range inputs {
		m.Players[in.Seat].Input = in
	}
	for seat := range m.Players {
		m.movePlayer(seat)
	}
	for i := range m.Drones {
		m.moveDrone(&m.Drones[i])
	}
	for i := range m.Shots {
		m.moveShot(&m.Shots[i])
	}
	m.Drones = slices.DeleteFunc(m.Drones, destroyed)
	m.Shots = slices.DeleteFunc(m.Shots, destroyed)
	if len(m.Drones) < m.swarmSize() {
		m.addDrone()
	}
}

func destroyed(b body) bool { return b.HP <= 0 }

// swarmSize returns the number of drones to aim for, which climbs from 110 to 210 in each minute.
func (m *match) swarmSize() int {
	const minute = 60 * ticksPerSecond
	return 110 + 100*(m.Tick%minute)/minute
}

func (m *match) movePlayer(seat int) {
	p := &m.Players[seat]
	p.X = onField(p.X + float32(p.Input.DX)*tickSeconds)
	p.Y = onField(p.Y + float32(p.Input.DY)*tickSeconds)
	if p.Reload > 0 {
		p.Reload--
	}
	if p.Reload > 0 || !p.Input.Fire {
		return
	}
	p.Reload = reloadTicks
	angle := 2*math.Pi*float64(p.Input.Aim)/256 + 0.1*float64(m.jitter())
	sin, cos := math.Sincos(angle)
	m.LastID++
	m.Shots = append(m.Shots, body{
		ID: m.LastID, X: p.X, Y: p.Y, VX: shotSpeed * float32(cos), VY: shotSpeed * float32(sin),
		HP: shotTicks, Owner: uint8(seat),
	})
}

func onField(coordinate float32) float32 { return max(0, min(coordinate, fieldSize)) }

// moveDrone steers a drone toward its player. It explodes when it arrives.
func (m *match) moveDrone(d *body) {
	const inertia, thrust = 0.9, 3
	target := &m.Players[d.Owner]
	distance := 0.01 + float32(math.Sqrt(float64(d.squaredDistance(target.X, target.Y))))
	d.VX = inertia*d.VX + thrust*(target.X-d.X)/distance + m.jitter()
	d.VY = inertia*d.VY + thrust*(target.Y-d.Y)/distance + m.jitter()
	d.drift()
	if distance >= droneReach {
		return
	}
	d.HP = 0
	target.HP -= droneDamage
	if target.HP <= 0 {
		m.revive(target)
	}
}

// moveShot moves a shot, which is spent on the first drone in its reach.
func (m *match) moveShot(s *body) {
	s.drift()
	s.HP--
	d := firstInReach(m.Drones, s.X, s.Y)
	if d == nil {
		return
	}
	s.HP = 0
	d.HP -= shotDamage
	if d.HP <= 0 {
		m.Players[s.Owner].Score++
	}
}

func firstInReach(drones []body, x, y float32) *body {
	for i := range drones {
		if d := &drones[i]; d.squaredDistance(x, y) < shotReach*shotReach && d.HP > 0 {
			return d
		}
	}
	return nil
}

func (m *match) revive(p *player) {
	p.HP = fullHealth
	p.X, p.Y = m.place()
}

func (m *match) addDrone() {
	m.LastID++
	x, y := m.place()
	m.Drones = append(m.Drones, body{ID: m.LastID, X: x, Y: y, HP: fullHealth, Owner: uint8(m.LastID % seats)})
}

func (m *match) place() (x, y float32) { return fieldSize * m.random(), fieldSize * m.random() }

func (m *match) jitter() float32 { return m.random() - 0.5 }

// random returns a number in [0, 1), from a linear congruential generator.
func (m *match) random() float32 {
	m.Seed = 2862933555777941757*m.Seed + 3037000493
	return float32(m.Seed>>40) * 0x1p-24
}

func (b *body) drift() {
	b.X += b.VX * tickSeconds
	b.Y += b.VY * tickSeconds
}

func (b *body) squaredDistance(x, y float32) float32 {
	dx, dy := b.X-x, b.Y-y
	return dx*dx + dy*dy
}
