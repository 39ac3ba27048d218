package otel

import (
	"context"
	"fmt"
	"strings"

	"go.opentelemetry.io/otel/metric"

	"github.com/liap-tui/savepoint/internal/metricset"
	"github.com/liap-tui/savepoint/metrics"
	"github.com/liap-tui/savepoint/report"
)

// Register creates asynchronous instruments for the counters and gauges of the databases. The
// provider reads them at each collection. Histograms are not included, because no asynchronous
// instrument can report one; see [NewProducer].
//
// To add a database that is opened later, call Register again. To stop reporting, call Unregister
// on the result.
func Register(provider metric.MeterProvider, databases ...metrics.Source) (metric.Registration, error) {
	meter := provider.Meter(scope)
	instruments := map[string]metric.Float64Observable{}
	var all []metric.Observable
	for _, m := range metricset.Of(&report.Stats{}) {
		if m.Type == metricset.Histogram {
			continue
		}
		instrument, err := instrumentOf(meter, &m)
		if err != nil {
			return nil, fmt.Errorf("create the instrument %s: %w", m.Name, err)
		}
		instruments[m.Name] = instrument
		all = append(all, instrument)
	}
	labels := metricset.LabelsOf(databases)
	return meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		for i, db := range databases {
			stats := db.Stats()
			for _, m := range metricset.Of(&stats) {
				if m.Type == metricset.Histogram {
					continue
				}
				for _, s := range m.Samples {
					o.ObserveFloat64(instruments[m.Name], s.Value, metric.WithAttributeSet(attributesOf(labels[i], &m, &s)))
				}
			}
		}
		return nil
	}, all...)
}

func instrumentOf(meter metric.Meter, m *metricset.Metric) (metric.Float64Observable, error) {
	help, unit := metric.WithDescription(m.Help), metric.WithUnit(unitOf(m.Name))
	if m.Type == metricset.Counter {
		return meter.Float64ObservableCounter(m.Name, help, unit)
	}
	return meter.Float64ObservableGauge(m.Name, help, unit)
}

// unitOf returns the unit of a metric in OpenTelemetry's notation, or "" for a plain count.
func unitOf(name string) string {
	switch {
	case strings.HasSuffix(name, "_seconds"):
		return "s"
	case strings.HasSuffix(name, "_bytes"):
		return "By"
	}
	return ""
}
