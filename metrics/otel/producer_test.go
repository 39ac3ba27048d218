package otel_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/liap-tui/savepoint/internal/metricset"
	savepointotel "github.com/liap-tui/savepoint/metrics/otel"
	"github.com/liap-tui/savepoint/report"
)

// TestProducer_Buckets counts two durations of up to 100 microseconds, one of up to 250 and one of
// more than 10 seconds.
func TestProducer_Buckets(t *testing.T) {
	commit := report.Latency{Count: 4, Sum: 12 * time.Second, Max: 11 * time.Second, Within: [16]int64{2}}
	for i := range commit.Within[1:] {
		commit.Within[i+1] = 3
	}
	db := still{"a.db", report.Stats{Commit: commit, Uptime: time.Hour}}
	reader := metric.NewManualReader(metric.WithProducer(savepointotel.NewProducer(db)))
	metric.NewMeterProvider(metric.WithReader(reader))
	data, ok := collect(t, reader)["savepoint_commit_duration_seconds"].Data.(metricdata.Histogram[float64])
	require.True(t, ok)
	assert.Equal(t, metricdata.CumulativeTemporality, data.Temporality)
	require.Len(t, data.DataPoints, 1)
	p := data.DataPoints[0]
	assert.Equal(t, attribute.NewSet(attribute.String("database", "a.db")), p.Attributes)
	assert.WithinRange(t, p.StartTime.Add(time.Hour), p.Time.Add(-time.Minute), p.Time)
	assert.EqualValues(t, 4, p.Count)
	assert.InDelta(t, 12, p.Sum, 1e-9)
	assert.Len(t, p.Bounds, len(metricset.Bounds()))
	assert.Equal(t, append([]uint64{2, 1}, append(make([]uint64, 14), 1)...), p.BucketCounts)
	longest, defined := p.Max.Value()
	assert.True(t, defined)
	assert.InDelta(t, 11, longest, 1e-9)
}

func TestProducer_StartTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := &still{"a.db", report.Stats{Uptime: time.Hour}}
		producer := savepointotel.NewProducer(db)
		start := func() time.Time {
			scopes, err := producer.Produce(t.Context())
			require.NoError(t, err)
			return scopes[0].Metrics[0].Data.(metricdata.Histogram[float64]).DataPoints[0].StartTime
		}
		first := start()
		time.Sleep(time.Minute)
		db.stats.Uptime += time.Minute + time.Microsecond // The two clocks are not read at the same instant.
		assert.Equal(t, first, start())

		time.Sleep(time.Minute)
		db.stats.Uptime = time.Second // The source has reopened the database.
		assert.Equal(t, time.Now().Add(-time.Second), start())
	})
}

func TestAttributes_SamePath(t *testing.T) {
	a, b := still{"a.db", report.Stats{Machines: 1}}, still{"a.db", report.Stats{Machines: 2}}
	reader := metric.NewManualReader(metric.WithProducer(savepointotel.NewProducer(a, b)))
	_, err := savepointotel.Register(metric.NewMeterProvider(metric.WithReader(reader)), a, b)
	require.NoError(t, err)
	all := collect(t, reader)
	var histograms, gauges []attribute.Set
	for _, p := range all["savepoint_commit_duration_seconds"].Data.(metricdata.Histogram[float64]).DataPoints {
		histograms = append(histograms, p.Attributes)
	}
	for _, p := range all["savepoint_machines"].Data.(metricdata.Gauge[float64]).DataPoints {
		gauges = append(gauges, p.Attributes)
	}
	want := []attribute.Set{attribute.NewSet(attribute.String("database", "a.db")), attribute.NewSet(attribute.String("database", "a.db#2"))}
	assert.ElementsMatch(t, want, histograms)
	assert.ElementsMatch(t, want, gauges)
}
