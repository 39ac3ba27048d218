package mapping

import (
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/cli/internal/jsonl"
)

// An orderChecker rejects logs whose lines are not in the order in which they happened. It
// marks the lines that repeat earlier ones.
type orderChecker struct {
	kind      string
	pgn       bool
	tolerance *time.Duration // nil if the mapping does not specify one
	games     map[string]*gameOrder
	late      tally // lines that were accepted although their time went backwards
}

// gameOrder records the seqs and times that an orderChecker has seen so far for one machine.
type gameOrder struct {
	history
	start       history  // after the first line
	startFields []uint32 // see fieldSum
	repeat      *repeat  // nil unless one is in progress

	seqLine       int
	first, latest int64 // times, in microseconds
	latestLine    int   // 0 until a line has a time
}

// jitter is how far the time may go backward between two lines if the mapping sets no tolerance. It
// allows for clock differences between a server's threads or hosts.
const jitter = time.Second

const toleranceHelp = `if the lines are in the right order, set "time_tolerance" in the mapping file, for example to "5s"`

// check returns an error if l belongs before an earlier line of its machine, unless it repeats one.
// l was mapped from o.
func (c *orderChecker) check(l *jsonl.Line, o object) error {
	g := c.games[l.ID]
	if g == nil {
		g = &gameOrder{}
		c.games[l.ID] = g
	}
	switch {
	case l.Seq == 0:
	case g.repeat != nil, l.Seq == g.seq, l.Seq == g.start.seq:
		return c.checkRepeat(g, l, o)
	case l.Seq < g.seq:
		return fmt.Errorf("seq %d of %s/%s follows seq %d on line %d: sort the lines by seq, lowest first, or add a field to the mapping's id if they belong to different machines",
			l.Seq, l.Kind, l.ID, g.seq, g.seqLine)
	default:
		g.history, g.seqLine = g.with(l.Seq, recordSum(l)), l.Number
		if g.start.seq == 0 {
			g.start = g.history
			for name, v := range o.plainFields {
				g.startFields = append(g.startFields, fieldSum(name, v))
			}
		}
	}
	if !l.Timed {
		return nil
	}
	if g.latestLine == 0 {
		g.first, g.latest = l.Time, l.Time
	}
	back := time.UnixMicro(g.latest).Sub(time.UnixMicro(l.Time))
	switch {
	case back <= 0:
		g.latest, g.latestLine = l.Time, l.Number
	case c.tolerance != nil && back <= *c.tolerance:
	case l.Seq > 0, c.tolerance == nil && back <= jitter && l.Time >= g.first:
		// The comparison with g.first detects a log in reverse order, even if its times differ by
		// less than jitter.
		c.late.add(l.Number)
	default:
		return fmt.Errorf("its time is %v earlier than the time on line %d of %s/%s, so the lines of that machine are not in time order: sort the log, oldest line first; %s", back, g.latestLine, l.Kind, l.ID, toleranceHelp)
	}
	return nil
}
