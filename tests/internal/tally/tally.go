// Package tally is a game in which each applied event leaves a trace, and whose events can fail at
// each stage of a write.
package tally

import (
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint"
)

// State is a state in which each applied event leaves a trace.
type State struct {
	Phase string
	Count int
	Sum   int64
	Slots map[string]int64
	Last  []int64 // the numbers of the last five events
	By    string  // actor, key, time and seq of the latest event, as Apply saw them
}

// FailsInApply is the number for which Added.Apply fails, after it has changed the state.
const FailsInApply = 666

// Added is an event whose Check depends on the phase, and whose Apply fails for the number
// FailsInApply.
type Added struct {
	N    int64
	Slot string
}

// Check rejects an odd number in the phase "even".
func (e Added) Check(t *State, _ savepoint.Meta) error {
	if t.Phase == "even" && e.N%2 != 0 {
		return errors.New("no odd number while the phase is even")
	}
	return nil
}

// Apply implements savepoint.Event.
func (e Added) Apply(t *State, m savepoint.Meta) error {
	t.Count++
	t.Sum += e.N
	if e.N == FailsInApply {
		return errors.New("fails in Apply")
	}
	if e.Slot != "" {
		if t.Slots == nil {
			t.Slots = map[string]int64{}
		}
		t.Slots[e.Slot] += e.N
	}
	t.Last = append(t.Last, e.N)
	if len(t.Last) > 5 {
		t.Last = t.Last[1:]
	}
	t.By = fmt.Sprintf("%s/%s/%d/%d", m.Actor, m.Key, m.Time.UnixMicro(), m.Seq)
	return nil
}

// Turned is an event that changes the phase. It contains a map and is registered by pointer.
type Turned struct {
	To   string
	More map[string]int64
}

// Apply implements savepoint.Event.
func (e *Turned) Apply(t *State, _ savepoint.Meta) error {
	t.Phase = e.To
	for k, n := range e.More {
		if t.Slots == nil {
			t.Slots = map[string]int64{}
		}
		t.Slots[k] = n
	}
	return nil
}

// Kind returns a kind of tally with rules for phases and sums.
func Kind(name string, st savepoint.Strategy, p savepoint.SnapshotPolicy) savepoint.Kind[State] {
	return savepoint.Kind[State]{
		Name: name, Strategy: st, Snapshot: p,
		Events:     savepoint.Events[State]{"added": Added{}, "turned": &Turned{}},
		Unrecorded: true,
		New:        func() State { return State{Phase: "any"} },
		Phase:      func(t *State) string { return t.Phase },
		Legal:      map[string][]string{"any": {"even", "end"}, "even": {"any"}, "end": {"any"}},
		Validate: func(t *State) error {
			if t.Sum < -1_000_000 {
				return errors.New("the sum is too low")
			}
			return nil
		},
	}
}

// NoPolicy turns off all automatic snapshots.
var NoPolicy = savepoint.SnapshotPolicy{Events: -1, Every: -1, OnClose: savepoint.Off}

// SnapshotOnly returns a snapshot-only kind that stores unsaved writes at the interval.
func SnapshotOnly(every time.Duration) savepoint.Kind[State] {
	return Kind("tally", savepoint.SnapshotOnly, savepoint.SnapshotPolicy{Events: -1, Every: every, Keep: 3, OnClose: savepoint.Off})
}

// Plain returns a kind of tally with the default policies.
func Plain() savepoint.Kind[State] {
	return Kind("tally", savepoint.Hybrid, savepoint.SnapshotPolicy{})
}

// V2 returns version 2 of Plain, whose migration applies change to the state.
func V2(change func(savepoint.Doc)) savepoint.Kind[State] {
	k := Plain()
	k.Version = savepoint.V(2, 0, 0)
	k.Migrations = []savepoint.Migration{{
		From: savepoint.V(1, 0, 0), To: k.Version,
		Up: func(d savepoint.Doc) (savepoint.Doc, error) { change(d); return d, nil },
	}}
	return k
}
