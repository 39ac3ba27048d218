// Package metricset converts the statistics of a database to named metrics, for the exporters in
// package metrics and its modules.
package metricset

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/liap-tui/savepoint/internal/run/histogram"
	"github.com/liap-tui/savepoint/report"
)

// LabelsOf returns the value of the "database" label for each database, which is its path. Invalid
// UTF-8 is replaced, because monitoring systems reject it. If several databases have the same path,
// as in-memory databases do, the second label gets the suffix #2, the third #3, and so on.
func LabelsOf[S interface{ Path() string }](databases []S) []string {
	paths := make([]string, len(databases))
	for i, db := range databases {
		paths[i] = strings.ToValidUTF8(db.Path(), "\uFFFD")
	}
	return labelValues(paths)
}

// labelValues converts names to label values that are valid UTF-8 and distinct, because Prometheus
// would otherwise reject the scrape. The first occurrence of a valid name is unchanged. Duplicates
// get a suffix such as #2.
func labelValues(names []string) []string {
	values, taken := make([]string, len(names)), make(map[string]bool, len(names))
	var rest []int
	for i, name := range names {
		if taken[name] || !utf8.ValidString(name) {
			rest = append(rest, i)
		} else {
			values[i], taken[name] = name, true
		}
	}
	for _, i := range rest {
		name := strings.ToValidUTF8(names[i], "\uFFFD")
		values[i] = name
		for n := 2; taken[values[i]]; n++ {
			values[i] = name + "#" + strconv.Itoa(n)
		}
		taken[values[i]] = true
	}
	return values
}

// Type is the type of a metric.
type Type string

// The metric types.
const (
	Counter   Type = "counter"   // starts at 0 at Open and only increases
	Gauge     Type = "gauge"     // can increase and decrease
	Histogram Type = "histogram" // a distribution of durations
)

// A Metric is a named measurement. It has either one sample, or one sample for each value of a
// label.
type Metric struct {
	Name string // ends with the unit, as in savepoint_commit_duration_seconds
	Help string // a sentence that describes the metric
	Type Type
	// Label is the name of the label whose value differs between the samples. It is "" if the
	// metric has a single sample. Exporters add the "database" label separately.
	Label   string
	Samples []Sample
}

// Sample is one value of a metric.
type Sample struct {
	Label    string // this sample's value for the label that Metric.Label names; valid UTF-8
	Value    float64
	Duration *report.Latency // set instead of Value for a Histogram
}

// Bounds returns the upper bounds of a Histogram's buckets, in increasing order. The bound at index
// i belongs to the count at index i of report.Latency.Within.
func Bounds() []time.Duration { return slices.Clone(histogram.Bounds[:]) }

// Of converts statistics to metrics. It always returns the same metrics in the same order.
func Of(s *report.Stats) []Metric {
	c := collection{}
	c.histograms("savepoint_operation_duration_seconds", "Latency of successful operations; for a write, the time until it is durable.", "operation", s.Operations)
	c.errors(s)
	c.counter("savepoint_conflicts_total", "Writes rejected by IfSeq.", s.Conflicts)
	c.counter("savepoint_illegal_transitions_total", "Writes rejected because of an illegal phase transition.", s.Illegal)
	c.counter("savepoint_snapshots_total", "Snapshots stored.", s.Snapshots)
	c.histogram("savepoint_commit_duration_seconds", "Time to commit one group of writes durably.", &s.Commit)
	c.counter("savepoint_committed_steps_total", "Writes in the groups that were committed.", s.Steps)
	c.histogram("savepoint_rebuild_duration_seconds", "Time to rebuild a machine from the database.", &s.Rebuild)
	c.counter("savepoint_rebuild_fallbacks_total", "Rebuilds that could not use the latest snapshot.", s.Fallbacks)
	c.counter("savepoint_recoveries_total", "Calls of Recover that succeeded.", s.Recoveries)
	c.counter("savepoint_checked_machines_total", "Machines that RecoverAll has checked, including in the background after a crash.", s.Checked)
	c.counter("savepoint_lost_machines_total", "Machines that RecoverAll could not rebuild.", s.Lost)

	c.labeled("savepoint_cache_uses_total", "Cache accesses, by what was in memory.", Counter, "found",
		of("state", s.Cache.Hits), of("encoded", s.Cache.SecondHits), of("nothing", s.Cache.Misses))
	c.labeled("savepoint_cache_machines", "Cached machines, by the form in which they are cached.", Gauge, "found",
		of("state", int64(s.Cache.Live)), of("encoded", int64(s.Cache.Encoded)))
	c.gauge("savepoint_cache_bytes", "Estimated size of the machines in memory.", s.Cache.Bytes)
	c.counter("savepoint_cache_evictions_total", "Machines evicted from the cache.", s.Cache.Evicted)
	c.gauge("savepoint_queue_steps", "Writes that are queued or being committed.", int64(s.Queue.Steps))
	c.gauge("savepoint_queue_limit_steps", "Maximum number of queued writes (Options.Queue).", int64(s.Queue.Limit))
	c.gauge("savepoint_queue_bytes", "Size of the writes that are queued or being committed.", s.Queue.Bytes)

	c.gauge("savepoint_machines", "Machines in the database, including deleted ones.", s.Machines)
	c.gauge("savepoint_file_bytes", "Size of the file.", s.FileBytes)
	c.gauge("savepoint_file_free_bytes", "Free space in the file, which DB.Vacuum reclaims.", s.FileFree)
	c.gauge("savepoint_disk_free_bytes", "Free space on the file's disk; 0 if unknown.", s.DiskFree)
	c.gauge("savepoint_disk_bytes", "Size of the file's disk; 0 if unknown.", s.DiskBytes)
	c.add(Metric{Name: "savepoint_unavailable_seconds", Help: "How long the database has been unreachable; 0 while it responds.", Type: Gauge, Samples: []Sample{{Value: s.Unavailable.Seconds()}}})
	c.gauge("savepoint_last_position", "Position of the latest record written since Open.", int64(s.Positions))
	c.feeds(s.Feeds)
	c.timers(s.Timers)
	backup := int64(0)
	if !s.Backup.IsZero() {
		backup = s.Backup.Unix()
	}
	c.gauge("savepoint_last_backup_timestamp_seconds", "Point in time that the latest backup since Open captures; 0 if there is none.", backup)
	c.gauge("savepoint_copied_bytes", "Size of the pages that are retained for other programs that are copying the file.", s.Copies.Bytes)
	c.counter("savepoint_copies_given_up_total", "Copies by other programs whose pages were released before the program closed the file.", s.Copies.GivenUp)
	c.continuous(&s.Continuous)
	c.gauge("savepoint_quarantined_machines", "Machines that cannot be rebuilt.", int64(s.Quarantined))
	c.gauge("savepoint_unusable_machines", "Machines whose data is intact, but that the application cannot rebuild.", int64(s.Unusable))
	c.gauge("savepoint_stale_listed_machines", "Machines whose stored phase or labels are known to be out of date.", int64(s.StaleListed))
	c.gauge("savepoint_unregistered_kinds", "Kinds that have machines in the database, but that the application has not registered.", int64(len(s.Unregistered)))
	c.gauge("savepoint_writing_stopped", "1 if the database no longer accepts writes.", int64(oneIf(s.Stopped != nil)))

	c.counter("savepoint_verified_machines_total", "Machines that background verification has replayed.", s.Verification.Machines)
	c.counter("savepoint_diverged_machines_total", "Machines whose replay differs from what is stored.", s.Verification.Diverged)
	c.counter("savepoint_unchecked_replays_total", "Replays of a latest state that had no digest to compare with.", s.Verification.Unchecked)
	c.gauge("savepoint_damaged_values", "Corrupt values found by the last scrub of the file.", s.Scrub.Damaged+s.Scrub.Lost)
	c.counter("savepoint_mutations_total", "States modified by functions that may only read them.", s.Mutations.Count)
	c.counter("savepoint_retention_records_total", "Records that retention has removed.", s.Retention.Records)
	c.labeled("savepoint_mirror_snapshots_total", "Snapshots for mirrors, by whether they were stored or dropped.", Counter, "result",
		of("stored", s.Mirrors.Stored), of("dropped", s.Mirrors.Dropped))
	c.gauge("savepoint_failing_mirrors", "Mirrors that are currently failing.", int64(s.Mirrors.Failing))
	c.counter("savepoint_mirror_rebuilds_total", "Rebuilds that succeeded only with a snapshot from a mirror.", s.Mirrors.Rebuilt)
	c.labeled("savepoint_lost_calls_total", "Log messages and hook calls that were dropped or failed.", Counter, "to",
		of("logger", s.Log.Dropped+s.Log.Failed), of("hooks", s.Hooks.Dropped+s.Hooks.Failed))
	c.add(Metric{Name: "savepoint_uptime_seconds", Help: "Time since Open.", Type: Gauge, Samples: []Sample{{Value: s.Uptime.Seconds()}}})
	return c
}

// A collection accumulates metrics.
type collection []Metric

func (c *collection) add(m Metric) { *c = append(*c, m) }

func of(label string, n int64) Sample { return Sample{Label: label, Value: float64(n)} }

func (c *collection) counter(name, help string, n int64) {
	c.labeled(name, help, Counter, "", of("", n))
}
func (c *collection) gauge(name, help string, n int64) { c.labeled(name, help, Gauge, "", of("", n)) }

func (c *collection) labeled(name, help string, t Type, label string, samples ...Sample) {
	c.add(Metric{Name: name, Help: help, Type: t, Label: label, Samples: samples})
}

func (c *collection) histogram(name, help string, l *report.Latency) {
	c.labeled(name, help, Histogram, "", Sample{Duration: l})
}

func (c *collection) histograms(name, help, label string, all map[string]report.Latency) {
	m := Metric{Name: name, Help: help, Type: Histogram, Label: label}
	for _, operation := range inOrder(all) {
		l := all[operation]
		m.Samples = append(m.Samples, Sample{Label: operation, Duration: &l})
	}
	c.add(m)
}

// operations lists the keys of report.Stats.Errors. Each operation is reported even while its count
// is 0, because Prometheus would miss the first error if the series only appeared with that error.
var operations = []string{"append", "at", "compact", "delete", "flush", "fork", "load", "mark", "migrate", "recover", "save", "snapshot",
	"unarchive", "update", "view"}

func (c *collection) errors(s *report.Stats) {
	refused := Metric{Name: "savepoint_refused_operations_total", Help: "Writes that were rejected before they were queued.", Type: Counter, Label: "operation"}
	failed := Metric{Name: "savepoint_failed_operations_total", Help: "Writes that were queued but not stored, and reads that returned an error.", Type: Counter, Label: "operation"}
	for _, operation := range operations {
		refused.Samples = append(refused.Samples, of(operation, s.Errors[operation].Refused))
		failed.Samples = append(failed.Samples, of(operation, s.Errors[operation].Failed))
	}
	c.add(refused)
	c.add(failed)
}

func inOrder[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
