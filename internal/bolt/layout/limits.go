package layout

import (
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
)

const (
	MaxStep = 256 << 20 // bytes of a step, or of a note
	// MaxValue is the length of the longest stored payload. Besides a step's bytes, a payload contains
	// the numeric fields of a block or a head.
	MaxValue = MaxStep + 1<<10
)

// StepLimits are the limits of a step.
var StepLimits = engine.Limits{AtomicAcross: true, MaxStep: MaxStep, MaxKey: buckets.MaxKey}
