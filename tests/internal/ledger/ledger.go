// Package ledger is a game whose state reveals any lost, duplicated or reordered event.
package ledger

import (
	"errors"
	"sync/atomic"

	"github.com/liap-tui/savepoint"
)

// State is a state that reveals any lost, duplicated or reordered event.
type State struct {
	Sum   uint64
	Count int
	Last  string
}

// Booked is the event of a ledger.
type Booked struct {
	N    int
	Text string
}

// Apply implements savepoint.Event.
func (e Booked) Apply(l *State, _ savepoint.Meta) error {
	l.Sum, l.Count, l.Last = l.Sum*31+uint64(e.N), l.Count+1, e.Text
	return nil
}

// After returns the ledger after Write has appended events 1 to n.
func After(n int) (l State) {
	for i := range n {
		_ = Entry(i+1).Apply(&l, savepoint.Meta{})
	}
	return l
}

// Entry returns the event that Write appends as number i.
func Entry(i int) Booked {
	return Booked{N: i * i, Text: string(rune('A'+i%26)) + " says a word or two"}
}

// Kind returns a kind that takes a snapshot at the given interval of events, or never if that
// is negative. It takes no snapshot at Close.
func Kind(every int) savepoint.Kind[State] {
	return savepoint.Kind[State]{
		Name:       "ledger",
		Events:     savepoint.Events[State]{"booked": Booked{}},
		Unrecorded: true,
		Snapshot:   savepoint.SnapshotPolicy{Events: every, Every: -1, Keep: -1, OnClose: savepoint.Off},
	}
}

var (
	cheats atomic.Int64 // incremented and then used by Cheated.Apply
	Factor atomic.Int64 // used by Multiplied.Apply; a test sets it to change that Apply
	Broken atomic.Bool  // makes Multiplied.Apply fail
)

// Cheated is an event whose Apply is not deterministic.
type Cheated struct{ N int }

// Apply implements savepoint.Event.
func (e Cheated) Apply(l *State, _ savepoint.Meta) error {
	l.Sum, l.Count = l.Sum+uint64(cheats.Add(1)), l.Count+1
	return nil
}

// Multiplied is an event whose Apply a test can change by setting Factor, or make fail by setting
// Broken.
type Multiplied struct{ N int }

// Apply implements savepoint.Event.
func (e Multiplied) Apply(l *State, _ savepoint.Meta) error {
	if Broken.Load() {
		return errors.New("this program has a bug")
	}
	l.Sum, l.Count = l.Sum+uint64(e.N)*uint64(Factor.Load()), l.Count+1
	return nil
}

// UnsteadyKind returns Kind with the events Cheated and Multiplied.
func UnsteadyKind(every int) savepoint.Kind[State] {
	k := Kind(every)
	k.Events["cheated"], k.Events["multiplied"] = Cheated{}, Multiplied{}
	return k
}

// Erasable returns an erasable kind of ledgers.
func Erasable() savepoint.Kind[State] {
	k := Kind(10)
	k.Erasable = true
	return k
}
