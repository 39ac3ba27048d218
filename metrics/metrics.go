// Package metrics names the figures of a database for monitoring systems. [WritePrometheus] writes them in the
// text format of Prometheus; the modules metrics/prometheus and metrics/otel pass them to the libraries of those systems.
//
// docs/METRICS.md lists all metrics.
package metrics

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/histogram"
	"github.com/liap-tui/savepoint/report"
)

// Source is a database: a *savepoint.DB. Its methods may be called from several goroutines.
type Source interface {
	Path() string
	Stats() report.Stats
}

// LabelOf returns the value that the label database has for a database: its path. Bytes of it that are not UTF-8 are
// replaced, because monitoring systems refuse them.
func LabelOf(db Source) string { return strings.ToValidUTF8(db.Path(), "\uFFFD") }

// LabelsOf returns LabelOf of each database. Where several have the same path, as in memory, the second one gets #2 at its
// end, and so on.
func LabelsOf[S Source](databases []S) []string {
	labels, seen := make([]string, len(databases)), map[string]int{}
	for i, db := range databases {
		labels[i] = LabelOf(db)
		if seen[labels[i]]++; seen[labels[i]] > 1 {
			labels[i] += "#" + strconv.Itoa(seen[labels[i]])
		}
	}
	return labels
}

// Type says how a metric behaves.
type Type string

// The types of a metric.
const (
	Counter   Type = "counter"   // only grows, from 0 at Open
	Gauge     Type = "gauge"     // grows and shrinks
	Histogram Type = "histogram" // counts durations
)

// Metric is one figure, or several that differ in one label.
type Metric struct {
	Name    string // with the unit at its end: savepoint_commit_duration_seconds
	Help    string // a sentence
	Type    Type
	Label   string // the name of the label in which the samples differ, besides the database; "" if there is one sample
	Samples []Sample
}

// Sample is one value of a metric.
type Sample struct {
	Label    string // the value of Metric.Label
	Value    float64
	Duration *report.Latency // of a Histogram, instead of Value
}

// Bounds are the upper bounds of the buckets of a Histogram, in the order of report.Latency.Within.
func Bounds() []time.Duration { return slices.Clone(histogram.Bounds[:]) }

// Of returns all metrics, always the same ones in the same order.
func Of(s *report.Stats) []Metric {
	c := collection{}
	c.histograms("savepoint_operation_duration_seconds", "Time of operations that succeeded; of a write until it is durable.", "operation", s.Operations)
	c.errors(s)
	c.counter("savepoint_conflicts_total", "Writes refused because of IfSeq.", s.Conflicts)
	c.counter("savepoint_illegal_transitions_total", "Writes refused because their change of phase is not legal.", s.Illegal)
	c.counter("savepoint_snapshots_total", "Snapshots stored.", s.Snapshots)
	c.histogram("savepoint_commit_duration_seconds", "Time in which one group of writes became durable.", &s.Commit)
	c.counter("savepoint_committed_steps_total", "Steps in the groups that were committed.", s.Steps)
	c.histogram("savepoint_rebuild_duration_seconds", "Time in which a machine was rebuilt from the store.", &s.Rebuild)
	c.counter("savepoint_rebuild_fallbacks_total", "Rebuilds to which the newest snapshot did not lead.", s.Fallbacks)
	c.counter("savepoint_recoveries_total", "Calls of Recover that succeeded.", s.Recoveries)
	c.counter("savepoint_checked_machines_total", "Machines that RecoverAll has checked, also in the background after a crash.", s.Checked)
	c.counter("savepoint_lost_machines_total", "Machines that RecoverAll could not rebuild.", s.Lost)

	c.labeled("savepoint_cache_uses_total", "Uses of machines, by what was in memory.", Counter, "found",
		of("state", s.Cache.Hits), of("encoded", s.Cache.SecondHits), of("nothing", s.Cache.Misses))
	c.labeled("savepoint_cache_machines", "Machines in memory, by what there is of them.", Gauge, "found",
		of("state", int64(s.Cache.Live)), of("encoded", int64(s.Cache.Encoded)))
	c.gauge("savepoint_cache_bytes", "Estimated size of the machines in memory.", s.Cache.Bytes)
	c.counter("savepoint_cache_evictions_total", "Machines that left the memory.", s.Cache.Evicted)
	c.gauge("savepoint_queue_steps", "Writes that are queued or being committed.", int64(s.Queue.Steps))
	c.gauge("savepoint_queue_limit_steps", "Most writes that can be queued: Options.Queue.", int64(s.Queue.Limit))
	c.gauge("savepoint_queue_bytes", "Size of the writes that are queued or being committed.", s.Queue.Bytes)

	c.gauge("savepoint_machines", "Machines in the database, deleted ones included.", s.Machines)
	c.gauge("savepoint_file_bytes", "Size of the file.", s.FileBytes)
	c.gauge("savepoint_file_free_bytes", "Free space in the file, which DB.Vacuum gives back.", s.FileFree)
	c.gauge("savepoint_disk_free_bytes", "Space that the file's disk has left; 0 if it is not known.", s.DiskFree)
	c.gauge("savepoint_disk_bytes", "Size of the file's disk; 0 if it is not known.", s.DiskBytes)
	c.add(Metric{Name: "savepoint_unavailable_seconds", Help: "Time for which the store has not responded; 0 while it does.", Type: Gauge, Samples: []Sample{{Value: s.Unavailable.Seconds()}}})
	c.gauge("savepoint_last_position", "Position of the newest record written since Open.", int64(s.Positions))
	c.feeds(s.Feeds)
	c.timers(s.Timers)
	backup := int64(0)
	if !s.Backup.IsZero() {
		backup = s.Backup.Unix()
	}
	c.gauge("savepoint_last_backup_timestamp_seconds", "Moment that the newest backup since Open shows; 0 if there is none.", backup)
	c.gauge("savepoint_copied_bytes", "Pages that are kept for programs that copy the file.", s.Copies.Bytes)
	c.counter("savepoint_copies_given_up_total", "Times that pages were not kept until such a program had closed the file.", s.Copies.GivenUp)
	c.add(Metric{Name: "savepoint_continuous_backup_behind_seconds", Help: "Age of the oldest change that the continuous backup does not have; 0 if there is none.", Type: Gauge,
		Samples: []Sample{{Value: s.Continuous.Behind.Seconds()}}})
	c.counter("savepoint_continuous_backup_copies_total", "Full copies that the continuous backup has stored.", s.Continuous.Copies)
	c.gauge("savepoint_quarantined_machines", "Machines that cannot be rebuilt.", int64(s.Quarantined))
	c.gauge("savepoint_unusable_machines", "Machines that are whole, and that the program cannot rebuild.", int64(s.Unusable))
	c.gauge("savepoint_stale_listed_machines", "Machines whose stored phase or labels are known to be out of date.", int64(s.StaleListed))
	c.gauge("savepoint_unregistered_kinds", "Kinds that the database has machines of and the program does not register.", int64(len(s.Unregistered)))
	c.gauge("savepoint_writing_stopped", "1 if nothing can be written any more.", int64(oneIf(s.Stopped != nil)))

	c.counter("savepoint_verified_machines_total", "Machines that the verification in the background has replayed.", s.Verification.Machines)
	c.counter("savepoint_diverged_machines_total", "Machines whose replay differs from what is stored.", s.Verification.Diverged)
	c.gauge("savepoint_damaged_values", "Damaged values that the last reading of the whole file has found.", s.Scrub.Damaged+s.Scrub.Lost)
	c.counter("savepoint_mutations_total", "Changes of states by functions that may only read them.", s.Mutations.Count)
	c.counter("savepoint_retention_records_total", "Records that retention has removed.", s.Retention.Records)
	c.labeled("savepoint_mirror_snapshots_total", "Snapshots that mirrors have taken, and those that they did not get.", Counter, "result",
		of("stored", s.Mirrors.Stored), of("dropped", s.Mirrors.Dropped))
	c.gauge("savepoint_failing_mirrors", "Mirrors that fail now.", int64(s.Mirrors.Failing))
	c.counter("savepoint_mirror_rebuilds_total", "Rebuilds of machines to which only a mirror led.", s.Mirrors.Rebuilt)
	c.labeled("savepoint_lost_calls_total", "Log lines and calls of hooks that the program did not get.", Counter, "to",
		of("logger", s.Log.Dropped+s.Log.Failed), of("hooks", s.Hooks.Dropped+s.Hooks.Failed))
	c.add(Metric{Name: "savepoint_uptime_seconds", Help: "Time since Open.", Type: Gauge, Samples: []Sample{{Value: s.Uptime.Seconds()}}})
	return c
}

// collection collects metrics.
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

// operations are the keys of report.Stats.Errors. Each has a sample from the start on: Prometheus does not see the first
// error of a sample that appears with it.
var operations = []string{"append", "at", "compact", "delete", "flush", "fork", "load", "mark", "migrate", "recover", "save", "snapshot",
	"unarchive", "update", "view"}

func (c *collection) errors(s *report.Stats) {
	refused := Metric{Name: "savepoint_refused_operations_total", Help: "Writes that were refused before they were queued.", Type: Counter, Label: "operation"}
	failed := Metric{Name: "savepoint_failed_operations_total", Help: "Writes that were queued and not stored, and reads that returned an error.", Type: Counter, Label: "operation"}
	for _, operation := range operations {
		refused.Samples = append(refused.Samples, of(operation, s.Errors[operation].Refused))
		failed.Samples = append(failed.Samples, of(operation, s.Errors[operation].Failed))
	}
	c.add(refused)
	c.add(failed)
}
