package otel_test

import (
	"bytes"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/liap-tui/savepoint/internal/metricset"
	"github.com/liap-tui/savepoint/metrics"
	savepointotel "github.com/liap-tui/savepoint/metrics/otel"
)

// collect returns the metrics that a reader gets, by name.
func collect(t *testing.T, r metric.Reader) map[string]metricdata.Metrics {
	t.Helper()
	var all metricdata.ResourceMetrics
	require.NoError(t, r.Collect(t.Context(), &all))
	byName := map[string]metricdata.Metrics{}
	for _, s := range all.ScopeMetrics {
		assert.Equal(t, "github.com/liap-tui/savepoint/metrics/otel", s.Scope.Name)
		for _, m := range s.Metrics {
			require.NotContains(t, byName, m.Name)
			byName[m.Name] = m
		}
	}
	return byName
}

// TestRegister_AllMetrics checks that each metric is reported once, with its type, unit and
// samples. Each of two databases has its own callback.
func TestRegister_AllMetrics(t *testing.T) {
	a, b := stillOf(t, "a.db", 3), stillOf(t, "b.db", 70)
	reader := metric.NewManualReader(metric.WithProducer(savepointotel.NewProducer(a, b)))
	provider := metric.NewMeterProvider(metric.WithReader(reader))
	_, err := savepointotel.Register(provider, a)
	require.NoError(t, err)
	ofB, err := savepointotel.Register(provider, b)
	require.NoError(t, err)

	got := collect(t, reader)
	want := metricset.Of(&a.stats)
	require.Len(t, got, len(want))
	for _, m := range want {
		g := got[m.Name]
		assert.Equal(t, m.Help, g.Description, m.Name)
		switch data := g.Data.(type) {
		case metricdata.Sum[float64]:
			assert.Equal(t, metricset.Counter, m.Type, m.Name)
			assert.True(t, data.IsMonotonic, m.Name)
			assert.Len(t, data.DataPoints, 2*len(m.Samples), m.Name)
		case metricdata.Gauge[float64]:
			assert.Equal(t, metricset.Gauge, m.Type, m.Name)
			assert.Len(t, data.DataPoints, 2*len(m.Samples), m.Name)
		case metricdata.Histogram[float64]:
			assert.Equal(t, metricset.Histogram, m.Type, m.Name)
			assert.Equal(t, "s", g.Unit, m.Name)
			assert.Len(t, data.DataPoints, 2*len(m.Samples), m.Name)
		default:
			assert.Fail(t, "not there", "%s: %T", m.Name, data)
		}
	}
	assert.Equal(t, "By", got["savepoint_file_bytes"].Unit)
	assert.Equal(t, "s", got["savepoint_uptime_seconds"].Unit)
	assert.Empty(t, got["savepoint_machines"].Unit)

	require.NoError(t, ofB.Unregister())
	assert.Len(t, collect(t, reader)["savepoint_machines"].Data.(metricdata.Gauge[float64]).DataPoints, 1)
}

// TestRegister_SameInPrometheus passes the metrics through the Prometheus exporter. They must have
// the same names, types, labels and values as in WritePrometheus, so that the same dashboard and
// alerts work.
func TestRegister_SameInPrometheus(t *testing.T) {
	a, b := stillOf(t, "a.db", 3), stillOf(t, "b \xff.db", 70)
	registry := prometheus.NewPedanticRegistry()
	reader, err := exporter.New(exporter.WithRegisterer(registry), exporter.WithProducer(savepointotel.NewProducer(a, b)), exporter.WithoutScopeInfo(), exporter.WithoutTargetInfo())
	require.NoError(t, err)
	_, err = savepointotel.Register(metric.NewMeterProvider(metric.WithReader(reader)), a, b)
	require.NoError(t, err)
	families, err := registry.Gather()
	require.NoError(t, err)

	var text bytes.Buffer
	require.NoError(t, metrics.WritePrometheus(&text, a, b))
	parser := expfmt.NewTextParser(model.LegacyValidation)
	want, err := parser.TextToMetricFamilies(&text)
	require.NoError(t, err)
	for _, f := range families {
		require.Contains(t, want, f.GetName())
		assert.Equal(t, want[f.GetName()].GetType(), f.GetType(), f.GetName())
		assert.ElementsMatch(t, samplesOf(want[f.GetName()]), samplesOf(f), f.GetName())
		delete(want, f.GetName())
	}
	assert.Empty(t, want, "only in the text")
}

// samplesOf returns the text of each sample. It omits the +Inf bucket, which not every exporter
// writes.
func samplesOf(f *dto.MetricFamily) []string {
	var all []string
	for _, m := range f.GetMetric() {
		if h := m.GetHistogram(); h != nil {
			h.CreatedTimestamp = nil
			h.Bucket = h.Bucket[:len(metricset.Bounds())]
		}
		if c := m.GetCounter(); c != nil {
			c.CreatedTimestamp = nil
		}
		all = append(all, m.String())
	}
	return all
}
