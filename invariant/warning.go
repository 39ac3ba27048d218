package invariant

import (
	"fmt"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// Learn warns if it estimates that more than one in warnOneIn correct machines would break a
// learned rule. The warning recommends enough machines to lower that rate to one in aimOneIn, so
// that following the advice usually removes the warning.
const (
	warnOneIn = 50
	aimOneIn  = 100
	margin    = 2 // outliers assumed beyond those seen, because a sample may miss them by luck
)

// outliers counts the tested machines that are the only machine to break some claim. Each would
// have raised a false alarm if the rules had been learned without it. Their share of the tested
// machines therefore estimates the false alarm rate for new machines (leave-one-out
// cross-validation).
func outliers(claims []*learned) int {
	machines := map[int]bool{}
	for _, c := range claims {
		if c.breakers == 1 && c.machines > minSupport {
			machines[c.breaker] = true
		}
	}
	return len(machines)
}

// warning returns the text for [Rules.Warning], or "" if there are enough machines. The
// recommendation assumes that doubling the machines halves the rate of false alarms.
func warning(machines, tested, outliers int) string {
	if (outliers+margin)*warnOneIn <= tested {
		return ""
	}
	reason := fmt.Sprintf("%d of the %d tested would have broken rules learned from the others", outliers, tested)
	if outliers == 0 {
		reason = fmt.Sprintf("testing the rules on %d cannot show which hold by chance", tested)
	}
	return fmt.Sprintf("%s %s too few: %s. Expect false alarms, or learn from about %d machines",
		plural.Count(machines, "machine"), plural.Pick(machines, "is", "are"), reason, 2*(outliers+margin)*aimOneIn) // Half of them are tested.
}
