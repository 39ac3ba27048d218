package savepoint

import "fmt"

// Strategy determines what a kind stores for each write.
type Strategy uint8

// The strategies.
const (
	Hybrid Strategy = iota + 1
	EventSourced
	SnapshotOnly
	Versioned
)

// StrategyNames holds the name of each Strategy, as settings and messages spell it.
var StrategyNames = [...]string{"", "hybrid", "event_sourced", "snapshot_only", "versioned"}

func (s Strategy) String() string {
	if int(s) < len(StrategyNames) {
		return StrategyNames[s]
	}
	return fmt.Sprintf("strategy(%d)", uint8(s))
}

// ValidateStrategy returns an error unless s is zero or one of the strategies.
func ValidateStrategy(s Strategy) error {
	if int(s) >= len(StrategyNames) {
		return fmt.Errorf("unknown strategy %d: use Hybrid, EventSourced, SnapshotOnly or Versioned", uint8(s))
	}
	return nil
}

// KeepsEvents reports whether records are stored.
func KeepsEvents(s Strategy) bool { return s != SnapshotOnly }

// SnapshotsByPolicy reports whether the strategy takes automatic snapshots in addition to records, as the
// SnapshotPolicy specifies.
func SnapshotsByPolicy(s Strategy) bool { return s == Hybrid || s == Versioned }
