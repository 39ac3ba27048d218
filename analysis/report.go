package analysis

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/report"
)

// A Report holds the statistics of one machine, or of all machines of a kind, for a time range. Its
// lists are sorted by count and then by name, and are truncated to Options.Top entries. While
// counting, each list tracks only the first 1,000 distinct names or paths (changes from one phase
// to another). Occurrences of any other name or path are counted in Report.Other.
type Report struct {
	Kind, ID string // ID is empty in a report from All
	Machines int    // machines with records in the time range
	Records  int
	Lost     int // records skipped because they are corrupt, or a recovery or a concurrent compaction removed them

	First, Last time.Time  // times of the earliest and the latest record
	PerDay      float64    // records per day from First to Last; a partial day counts as a full one
	Days        []DayCount // days with records, in order, at most 4,000
	// DaysTook[i] summarizes the time between consecutive records of a machine, as Took does, but
	// only for the records of Days[i].
	DaysTook []report.Latency

	UniquePaths  int // distinct phase changes
	UniquePhases int // distinct phases that a machine was in before or after a record
	Paths        []PathCount
	Phases       []NameCount // for each phase, the number of records whose Meta.To is that phase
	Events       []EventCount
	Actors       []NameCount
	Origins      []NameCount
	// Other counts the occurrences that were left out of the lists above, because a list already
	// tracked its maximum of 1,000 distinct names or paths.
	Other int

	Took report.Latency // time between consecutive records of a machine
}

// NameCount is the number of occurrences of a name.
type NameCount struct {
	Name  string
	Count int
}

// PathCount reports how often machines changed from one phase to another. Took summarizes the time
// between each such change and the previous record of the same machine.
type PathCount struct {
	From, To string
	Count    int
	Took     report.Latency
}

// EventCount reports how often an event occurred. Took summarizes the time between each occurrence
// and the previous record of the same machine.
type EventCount struct {
	Name  string
	Count int
	Took  report.Latency
}

// DayCount is the number of records on one UTC day.
type DayCount struct {
	Day   time.Time
	Count int
}

// report builds the Report, with its lists sorted and truncated.
func (c *counter) report() *Report {
	out := &c.out
	out.UniquePaths, out.UniquePhases = len(c.paths), len(c.seen)
	out.Took = report.Latency(c.took.Summary())
	if out.Records > 0 {
		const day = 24 * time.Hour
		out.PerDay = float64(out.Records) / float64(max(1, (out.Last.Sub(out.First)+day-1)/day))
	}
	for _, day := range slices.Sorted(maps.Keys(c.days)) {
		out.Days = append(out.Days, DayCount{time.UnixMicro(day).UTC(), c.days[day].n})
		out.DaysTook = append(out.DaysTook, report.Latency(c.days[day].took.Summary()))
	}
	for path, t := range c.paths {
		out.Paths = append(out.Paths, PathCount{path[0], path[1], t.n, report.Latency(t.took.Summary())})
	}
	out.Paths = top(out.Paths, c.o.Top, func(p, q PathCount) int {
		return cmp.Or(q.Count-p.Count, cmp.Compare(p.From, q.From), cmp.Compare(p.To, q.To))
	})
	for name, t := range c.events {
		out.Events = append(out.Events, EventCount{name, t.n, report.Latency(t.took.Summary())})
	}
	out.Events = top(out.Events, c.o.Top, func(p, q EventCount) int { return cmp.Or(q.Count-p.Count, cmp.Compare(p.Name, q.Name)) })
	out.Phases, out.Actors, out.Origins = c.names(c.phases), c.names(c.actors), c.names(c.origins)
	return out
}

func (c *counter) names(table map[string]int) (out []NameCount) {
	for name, n := range table {
		out = append(out, NameCount{name, n})
	}
	return top(out, c.o.Top, func(p, q NameCount) int { return cmp.Or(q.Count-p.Count, cmp.Compare(p.Name, q.Name)) })
}

// top sorts list and returns its first n entries.
func top[T any](list []T, n int, less func(a, b T) int) []T {
	slices.SortFunc(list, less)
	return list[:min(n, len(list)):min(n, len(list))]
}
