package write_test

import (
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

type (
	tallies      = *savepoint.Store[tally.State]
	tallyMachine = *savepoint.Machine[tally.State]
	keptRoom     struct{ Moves int }
)

const engineTimeout = 3 * time.Second

// impatient is an owned engine with a timeout.
type impatient struct{ owned }

// Timeout implements engine.Server.
func (impatient) Timeout() time.Duration { return engineTimeout }

// Witnessed implements engine.Server. The tests that use it save no feed positions.
func (impatient) Witnessed() engine.History { return engine.History{} }
