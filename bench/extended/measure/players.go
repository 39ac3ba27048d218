package measure

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/bench/extended/peer"
	"github.com/liap-tui/savepoint/bench/extended/workload/cards"
	"github.com/liap-tui/savepoint/bench/internal/latency"
)

const (
	fillers        = 500 // goroutines that create the games
	movesPerList   = 100
	playersPerGame = 8 // the size of the pool from which players are drawn, for each game in play
	turnsPerLimit  = 5 // the time limit of a turn, in average turns; a long run misses 0.7 % of them
)

// players are the clients of a server under an Ordinary load. All their choices follow from fixed
// seeds, so each server gets the same moves at the same times.
type players struct {
	o      Ordinary
	server peer.Server
	slots  []*slot
	seeds  atomic.Uint64 // the seed of the latest slot
	random *rand.Rand    // for the schedule

	watching bool // new games get watchers
	views    atomic.Int64
	failed   peer.FirstError
}

// A slot has one game in play at a time. When that ends, its next move starts another.
type slot struct {
	mu      sync.Mutex
	random  *rand.Rand
	id      string
	players []string
	events  int // of all its games
}

func newPlayers(o Ordinary, server peer.Server) *players {
	return &players{o: o, server: server, random: rand.New(rand.NewPCG(0, 0))}
}

func (p *players) newSlot() *slot {
	return &slot{random: rand.New(rand.NewPCG(p.seeds.Add(1), 1))}
}

func (p *players) pickPlayer(random *rand.Rand) string {
	return fmt.Sprintf("p%07d", random.IntN(playersPerGame*p.o.Games))
}

// move makes the next move of a slot, and gives the turn after it a time limit.
func (p *players) move(s *slot, limit time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := cards.Move{Pick: s.random.IntN(12), Limit: limit}
	deals := s.events%cards.Length == 0
	if deals {
		s.id = fmt.Sprintf("%016x", s.random.Uint64())
		s.players = make([]string, cards.Seats)
		for i := range s.players {
			s.players[i] = p.pickPlayer(s.random)
		}
		m.Players = s.players
		m.Pick = s.random.Int()
	}
	player := s.players[(s.events+cards.Seats-1)%cards.Seats]
	key := fmt.Sprintf("%s/%08x", player, s.random.Uint32())
	request, cancel := context.WithCancel(context.Background())
	defer cancel()
	if err := p.server.Play(request, s.id, player, key, m); err != nil {
		return fmt.Errorf("move in game %s: %w", s.id, err)
	}
	s.events++
	if deals && p.watching {
		p.watch(s.id)
	}
	return nil
}

// watch starts the watchers of a game, which stay until it ends.
func (p *players) watch(id string) {
	for seat := range p.o.Watchers {
		go func() { p.failed.Keep(p.server.Watch(id, fmt.Sprint(seat), p.see)) }()
	}
}

func (p *players) see(t cards.Table) bool {
	p.views.Add(1)
	return !t.Over
}

// fill plays the finished games, and then brings the given number of games to evenly spread stages.
func (p *players) fill(inPlay int) error {
	slots := make([]*slot, p.o.Finished+inPlay)
	for i := range slots {
		slots[i] = p.newSlot()
	}
	var taken atomic.Int64
	next := func() int { return int(taken.Add(1)) - 1 }
	var all sync.WaitGroup
	for range fillers {
		all.Go(func() {
			for i := next(); i < len(slots); i = next() {
				events := cards.Length
				if i >= p.o.Finished {
					events = 1 + i%(cards.Length-1)
				}
				for range events {
					p.failed.Keep(p.move(slots[i], time.Hour))
				}
			}
		})
	}
	all.Wait()
	p.slots = append(p.slots, slots[p.o.Finished:]...)
	return p.failed.Err()
}

// arrive starts the watchers of the games in play, waits for their first views, and lists the lobby.
func (p *players) arrive() error {
	p.watching = true
	for _, s := range p.slots {
		p.watch(s.id)
	}
	for p.views.Load() < int64(len(p.slots)*p.o.Watchers) {
		if err := p.failed.Err(); err != nil {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
	_, err := p.server.Lobby("")
	return err
}

// play makes moves at random times, each in a goroutine of its own, whether or not earlier ones
// have finished. It returns their latencies, from the time at which each was due.
func (p *players) play(moves int) (*latency.Histogram, error) {
	clock, err := newAlarm()
	if err != nil {
		return nil, err
	}
	defer clock.close()
	apart := time.Second / time.Duration(p.o.Rate)
	limit := turnsPerLimit * apart * time.Duration(len(p.slots))
	var mu sync.Mutex // guards took
	took := new(latency.Histogram)
	var all sync.WaitGroup
	next := time.Now()
	for i := 0; i < moves && p.failed.Err() == nil; i++ {
		next = next.Add(time.Duration(p.random.ExpFloat64() * float64(apart)))
		due := next
		s := p.slots[p.random.IntN(len(p.slots))]
		lists := i%movesPerList == 0
		player := "" // Every other list is of the open games.
		if i%(2*movesPerList) == movesPerList {
			player = p.pickPlayer(p.random)
		}
		p.failed.Keep(clock.sleepUntil(due))
		all.Go(func() {
			p.failed.Keep(p.move(s, limit))
			mu.Lock()
			took.Add(time.Since(due))
			mu.Unlock()
			if lists {
				_, err := p.server.Lobby(player)
				p.failed.Keep(err)
			}
		})
	}
	all.Wait()
	return took, p.failed.Err()
}
