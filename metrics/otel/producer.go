package otel

import (
	"context"
	"sync"
	"time"

	"go.opentelemetry.io/otel/sdk/instrumentation"
	sdk "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/liap-tui/savepoint/internal/metricset"
	"github.com/liap-tui/savepoint/metrics"
	"github.com/liap-tui/savepoint/report"
)

// NewProducer returns a Producer that exports the histograms of the databases. Pass it to the
// WithProducer option of an OpenTelemetry reader or exporter.
//
// The histograms need a Producer because OpenTelemetry has no asynchronous histogram instrument,
// and a synchronous instrument would slow down every write. The Producer exports the bucket counts
// that each database already keeps.
//
// The histograms are cumulative since the database was opened. Views configured in the
// OpenTelemetry SDK have no effect on them.
func NewProducer(databases ...metrics.Source) sdk.Producer {
	p := &producer{}
	for i, label := range metricset.LabelsOf(databases) {
		p.sources = append(p.sources, &source{db: databases[i], label: label})
	}
	return p
}

type producer struct{ sources []*source }

// A source is one database of a producer.
type source struct {
	db    metrics.Source
	label string

	mu          sync.Mutex
	start, last time.Time // the start of the series, and the time of the previous collection
}

// collect returns the database's statistics, and the time from which they are counted.
// OpenTelemetry takes a new start time to mean that the counts were reset, so the time changes only
// if the database was opened again.
func (s *source) collect() (report.Stats, time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	stats := s.db.Stats()
	if opened := now.Add(-stats.Uptime); opened.After(s.last) {
		s.start = opened
	}
	s.last = now
	return stats, s.start
}

// Produce implements the SDK's Producer interface.
func (p *producer) Produce(context.Context) ([]metricdata.ScopeMetrics, error) {
	points := map[string][]metricdata.HistogramDataPoint[float64]{} // keyed by metric name
	for _, source := range p.sources {
		stats, start := source.collect()
		now := time.Now()
		for _, m := range metricset.Of(&stats) {
			if m.Type != metricset.Histogram {
				continue
			}
			for _, s := range m.Samples {
				point := pointOf(s.Duration)
				point.Attributes = attributesOf(source.label, &m, &s)
				point.StartTime = start
				point.Time = now
				points[m.Name] = append(points[m.Name], point)
			}
		}
	}
	out := metricdata.ScopeMetrics{Scope: instrumentation.Scope{Name: scope}}
	for _, m := range metricset.Of(&report.Stats{}) {
		if len(points[m.Name]) > 0 {
			data := metricdata.Histogram[float64]{DataPoints: points[m.Name], Temporality: metricdata.CumulativeTemporality}
			out.Metrics = append(out.Metrics, metricdata.Metrics{Name: m.Name, Description: m.Help, Unit: unitOf(m.Name), Data: data})
		}
	}
	return []metricdata.ScopeMetrics{out}, nil
}

// pointOf converts the cumulative bucket counts of a report.Latency to a data point with a separate
// count for each bucket.
func pointOf(l *report.Latency) metricdata.HistogramDataPoint[float64] {
	p := metricdata.HistogramDataPoint[float64]{Count: uint64(l.Count), Sum: l.Sum.Seconds()}
	below := int64(0)
	for i, bound := range metricset.Bounds() {
		p.Bounds = append(p.Bounds, bound.Seconds())
		p.BucketCounts = append(p.BucketCounts, uint64(l.Within[i]-below))
		below = l.Within[i]
	}
	p.BucketCounts = append(p.BucketCounts, uint64(l.Count-below))
	if l.Count > 0 {
		p.Max = metricdata.NewExtrema(l.Max.Seconds())
	}
	return p
}
