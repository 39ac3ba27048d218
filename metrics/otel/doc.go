// Package otel passes the figures and the writes of savepoint databases to OpenTelemetry: [Register] the counters and
// gauges, [NewProducer] the histograms, [TraceWrites] a span for each write.
//
// The metrics have the names and units of docs/METRICS.md, so that its board and its alerts work with them too, whether
// they reach Prometheus by OTLP or by an exporter. Each has the attribute database with the path of the database.
//
// The histograms need a producer because OpenTelemetry has no instrument that passes on a histogram which somebody else
// has counted. A span has the operation, kind, id, seq and events of its write, and the error of one that was refused.
package otel

import (
	"go.opentelemetry.io/otel/attribute"

	"github.com/liap-tui/savepoint/metrics"
)

// scope is the name of this package, which OpenTelemetry shows as the source of a figure or span.
const scope = "github.com/liap-tui/savepoint/metrics/otel"

// attributesOf returns the attributes of a sample.
func attributesOf(db metrics.Source, m *metrics.Metric, s *metrics.Sample) attribute.Set {
	all := []attribute.KeyValue{attribute.String("database", metrics.LabelOf(db))}
	if m.Label != "" {
		all = append(all, attribute.String(m.Label, s.Label))
	}
	return attribute.NewSet(all...)
}
