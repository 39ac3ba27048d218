package savepoint

import (
	"fmt"
)

// Strategy determines what a kind stores for each write. With every strategy, Append and Save are
// durable when they return.
type Strategy uint8

// The strategies. The zero Strategy means Options.Strategy, which defaults to Hybrid.
const (
	// Hybrid stores each event. When the snapshot policy calls for a snapshot, it is stored in the
	// same step. The state at any point in the log can be read.
	Hybrid Strategy = iota + 1
	// EventSourced stores each event, but no automatic snapshots; call [Store.Snapshot] to store
	// one. The state at any point in the log can be read.
	EventSourced
	// SnapshotOnly stores no events. Append and Save store the full state as a snapshot. [Store.Go]
	// changes the state in memory only. The state is then stored by a later write, at the end of
	// the snapshot interval, or by Flush or Close. Storing the state resolves the Acks of all
	// earlier changes. A crash loses any change whose Ack has not resolved. The only past states
	// that can be read are the snapshots that the policy keeps; other points return ErrNoPoint.
	SnapshotOnly
	// Versioned is like Hybrid, but each Save also creates a revision, which has its own number and
	// snapshot; see [RevisionNaming].
	Versioned
)

func (s Strategy) String() string {
	if int(s) < len(strategyNames) {
		return strategyNames[s]
	}
	return fmt.Sprintf("strategy(%d)", uint8(s))
}

var strategyNames = [...]string{"", "hybrid", "event_sourced", "snapshot_only", "versioned"}

func (s Strategy) validate() error {
	if int(s) >= len(strategyNames) {
		return fmt.Errorf("unknown strategy %d: use Hybrid, EventSourced, SnapshotOnly or Versioned", uint8(s))
	}
	return nil
}

// keepsEvents reports whether records are stored.
func (s Strategy) keepsEvents() bool { return s != SnapshotOnly }

// byPolicy reports whether the strategy takes automatic snapshots in addition to records, as the
// SnapshotPolicy specifies.
func (s Strategy) byPolicy() bool { return s == Hybrid || s == Versioned }
