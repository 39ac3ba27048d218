package peer

import (
	"sync"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// defaultSnapshotEvents is the default of savepoint's SnapshotPolicy.Events.
const defaultSnapshotEvents = 100

// byHand returns a peer that runs a handServer on the log that open returns.
func byHand(name string, open func(dir string) (gameLog, error)) Peer {
	p := Peer{Name: name}
	p.withPolicy = func(policy savepoint.SnapshotPolicy) opener {
		return func(dir string, load *workload.Load) (Store, error) {
			log, err := open(dir)
			if err != nil {
				return nil, err
			}
			s := &handStore{current: make([]*handGame, load.Machines())}
			s.rules, s.log, s.every = load.Rules(), log, uint64(policy.Events)
			return s, nil
		}
	}
	return WithPolicy(p, savepoint.SnapshotPolicy{Events: defaultSnapshotEvents})
}

// handStore adapts a handServer to Store.
type handStore struct {
	handServer
	current []*handGame // by machine; like a savepoint.Ref, it saves a lookup per event
}

func (s *handStore) Start(a *Append) (Pending, error) {
	event, first := s.rules.Event(a.Number, a.Seq)
	g := &s.current[a.Number]
	if first || *g == nil {
		*g = s.game(s.rules.ID(a.Number, a.Seq))
	}
	return done{}, s.play(*g, event)
}

// Batch plays different machines concurrently, so that they share syncs.
func (s *handStore) Batch(as []*Append) error {
	byMachine := map[int][]*Append{}
	for _, a := range as {
		byMachine[a.Number] = append(byMachine[a.Number], a)
	}
	var all sync.WaitGroup
	for _, list := range byMachine {
		all.Go(func() {
			for _, a := range list {
				_, a.Err = s.Start(a)
			}
		})
	}
	all.Wait()
	return nil
}

func (s *handStore) Count() (int64, error) { return s.log.Count() }

func (s *handStore) Close() error { return s.log.Close() }
