package servertest

import (
	"hash/fnv"

	"github.com/liap-tui/savepoint"
)

// ledger is the state type of the machines in these tests. N and Hash summarize all events that
// were appended to the machine, and their order.
type ledger struct {
	N    int
	Hash uint64
	Who  map[string]int
}

type added struct{ Who, What string }

func (a added) Apply(l *ledger, _ savepoint.Meta) error {
	if l.Who == nil {
		l.Who = map[string]int{}
	}
	l.N++
	l.Hash = after(l.Hash, a.What)
	l.Who[a.Who]++
	return nil
}

// after returns the new Hash of a ledger, given its previous hash and the text that an event adds.
func after(hash uint64, what string) uint64 {
	h := fnv.New64a()
	for range 8 {
		h.Write([]byte{byte(hash)})
		hash >>= 8
	}
	h.Write([]byte(what))
	return h.Sum64()
}

func kindOf(name string, strategy savepoint.Strategy) savepoint.Kind[ledger] {
	return savepoint.Kind[ledger]{Name: name, Strategy: strategy, Events: savepoint.Events[ledger]{"added": added{}}, Unrecorded: true}
}
