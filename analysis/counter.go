package analysis

import (
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/run/histogram"
)

// A counter accumulates the statistics for a Report. All its maps have a maximum size.
type counter struct {
	o      Options
	out    Report
	days   map[int64]*timed // keyed by the start of the day, in Unix microseconds
	paths  map[[2]string]*timed
	events map[string]*timed

	phases, actors, origins map[string]int
	seen                    map[string]bool // phases
	took                    histogram.Histogram

	before int    // number of records counted before the current machine
	next   uint64 // the seq after the last counted record; the elapsed time is known only for this seq
}

// timed is a count with a histogram of durations.
type timed struct {
	n    int
	took histogram.Histogram
}

func newCounter(kind, id string, o Options) *counter {
	return &counter{o: o.withDefaults(), out: Report{Kind: kind, ID: id}, days: map[int64]*timed{}, paths: map[[2]string]*timed{},
		events: map[string]*timed{}, phases: map[string]int{}, actors: map[string]int{}, origins: map[string]int{}, seen: map[string]bool{}}
}

// begin starts counting the records of a machine. end finishes the machine.
func (c *counter) begin() { c.before, c.next = c.out.Records, 0 }

func (c *counter) end() {
	if c.out.Records > c.before {
		c.out.Machines++
	}
}

// count counts one record of the current machine under label, or under the event name if label is
// empty.
func (c *counter) count(m *savepoint.Meta, label string) {
	if label == "" {
		label = m.Name
	}
	known := m.Seq == c.next
	c.next = m.Seq + 1
	if !c.o.includes(m.Time) {
		return
	}
	out := &c.out
	out.Records++
	if out.First.IsZero() || m.Time.Before(out.First) {
		out.First = m.Time
	}
	if m.Time.After(out.Last) {
		out.Last = m.Time
	}
	day := m.Time.Truncate(24 * time.Hour).UnixMicro()
	if c.days[day] == nil && len(c.days) < maxDays {
		c.days[day] = &timed{}
	}
	times := []*histogram.Histogram{&c.took, countTimed(c, c.events, label), nil, nil}
	if t := c.days[day]; t != nil {
		t.n++
		times[3] = &t.took
	}
	if m.From != m.To {
		times[2] = countTimed(c, c.paths, [2]string{m.From, m.To})
	}
	for _, h := range times {
		if known && h != nil {
			h.Add(m.Took)
		}
	}
	for _, phase := range []string{m.From, m.To} {
		if len(c.seen) < maxDistinct {
			c.seen[phase] = true
		}
	}
	c.countName(c.phases, m.To)
	if m.Actor != "" {
		c.countName(c.actors, m.Actor)
	}
	c.countName(c.origins, m.Origin.String())
}

// countTimed increments the count of key and returns its histogram. It returns nil if key is new
// and the table is full.
func countTimed[K comparable](c *counter, table map[K]*timed, key K) *histogram.Histogram {
	t := table[key]
	if t == nil {
		if len(table) >= maxDistinct {
			c.out.Other++
			return nil
		}
		t = &timed{}
		table[key] = t
	}
	t.n++
	return &t.took
}

// countName increments the count of key. If key is new and the table is full, it increments
// Report.Other instead.
func (c *counter) countName(table map[string]int, key string) {
	if _, ok := table[key]; !ok && len(table) >= maxDistinct {
		c.out.Other++
		return
	}
	table[key]++
}
