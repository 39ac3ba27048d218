package project

import (
	"time"

	"github.com/liap-tui/savepoint/internal/threshold"
)

const (
	maxGather = 100 * time.Millisecond // the longest pause
	saveShare = 1000                   // a pause is at most this many times as long as the save before it
)

// gatherDebt is the total length of the pauses that a projection may skip in a burst of records.
var gatherDebt = maxGather * time.Duration(threshold.New("project.skippedPauses", 10, 0))

// A gatherer decides when a projection lets records gather before it reads them.
//
// Saving the position costs more than a move, and moves wait for it. Each save therefore calls for
// a pause. The projection skips these pauses, and idle time makes up for them, until it owes more
// than gatherDebt. So only a sustained stream of records is delayed.
type gatherer struct {
	saving    time.Duration // spent on saves since the last page
	owedUntil time.Time     // when idle time will have made up for all skipped pauses
	pause     time.Duration // to take before the next page
}

// handled sets g.pause after the projection has handled the page p.
func (g *gatherer) handled(p page) {
	due := min(saveShare*g.saving, maxGather)
	// If a pause has gathered a single record, the writer may be waiting for the projection.
	useless := g.pause > 0 && len(p.Items) == 1
	g.saving = 0
	g.pause = 0
	if p.More { // The projection is behind.
		return
	}
	owed := max(0, time.Until(g.owedUntil))
	if useless {
		owed = 0
	}
	owed = min(owed+due, gatherDebt+maxGather) // A pause may be cut short.
	g.owedUntil = time.Now().Add(owed)
	if owed > gatherDebt {
		g.pause = due
	}
}
