// Package prometheus exports the metrics of savepoint databases through
// [github.com/prometheus/client_golang]. They have the same names and values as in the output of
// metrics.WritePrometheus. If your application has no client_golang registry, that function or
// monitor.MetricsHandler is all you need.
//
// In a file that needs both prometheus packages, import this one under a different name.
package prometheus

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/liap-tui/savepoint/internal/metricset"
	"github.com/liap-tui/savepoint/metrics"
	"github.com/liap-tui/savepoint/report"
)

// A Collector collects the metrics of databases. Each sample has a "database" label with the path.
// A Collector is safe for concurrent use, even after a database is closed.
type Collector struct{ databases []database }

var _ prometheus.Collector = (*Collector)(nil)

// NewCollector returns a Collector for one or more databases. To add a database that is opened
// later, register another Collector in the same registry.
//
// The "database" label of a sample is the database's path. If two databases in one Collector have
// the same path, the label of the second gets the suffix #2. Two databases with the same path in
// different Collectors get the same label, so those Collectors need separate registries.
func NewCollector(databases ...metrics.Source) *Collector {
	c := &Collector{}
	for i, name := range metricset.LabelsOf(databases) {
		c.databases = append(c.databases, newDatabase(databases[i], name))
	}
	return c
}

// Describe implements [prometheus.Collector]. It sends the descriptions of all metrics of every
// database to out.
func (c *Collector) Describe(out chan<- *prometheus.Desc) {
	for _, db := range c.databases {
		for _, desc := range db.descs {
			out <- desc
		}
	}
}

// Collect implements [prometheus.Collector]. It reads the statistics of each database once.
func (c *Collector) Collect(out chan<- prometheus.Metric) {
	for _, db := range c.databases {
		db.collect(out)
	}
}

// database is a database with the descriptions of its metrics, in the order of metricset.Of.
type database struct {
	metrics.Source
	descs []*prometheus.Desc
}

func newDatabase(source metrics.Source, name string) database {
	db := database{Source: source}
	label := prometheus.Labels{"database": name}
	for _, m := range metricset.Of(&report.Stats{}) {
		var labels []string
		if m.Label != "" {
			labels = []string{m.Label}
		}
		db.descs = append(db.descs, prometheus.NewDesc(m.Name, m.Help, labels, label))
	}
	return db
}

func (db *database) collect(out chan<- prometheus.Metric) {
	stats := db.Stats()
	for i, m := range metricset.Of(&stats) {
		for _, s := range m.Samples {
			var labels []string
			if m.Label != "" {
				labels = []string{s.Label}
			}
			switch m.Type {
			case metricset.Histogram:
				out <- histogram(db.descs[i], s.Duration, labels)
			case metricset.Counter:
				out <- prometheus.MustNewConstMetric(db.descs[i], prometheus.CounterValue, s.Value, labels...)
			default:
				out <- prometheus.MustNewConstMetric(db.descs[i], prometheus.GaugeValue, s.Value, labels...)
			}
		}
	}
}

func histogram(desc *prometheus.Desc, l *report.Latency, labels []string) prometheus.Metric {
	buckets := map[float64]uint64{}
	for i, bound := range metricset.Bounds() {
		buckets[bound.Seconds()] = uint64(l.Within[i])
	}
	return prometheus.MustNewConstHistogram(desc, uint64(l.Count), l.Sum.Seconds(), buckets, labels...)
}
