package metrics_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/metricset"
	"github.com/liap-tui/savepoint/metrics"
	"github.com/liap-tui/savepoint/report"
)

// TestWritePrometheus_Valid parses the output for two databases, and checks that all metrics appear
// in order with the right values.
func TestWritePrometheus_Valid(t *testing.T) {
	a, b := stillOf("a.db", 70), stillOf("C:\\games \"old\"\n{le=\"1\"} 5\\n.db", 3)
	var text strings.Builder
	require.NoError(t, metrics.WritePrometheus(&text, a, b))
	families, err := parse(text.String())
	require.NoError(t, err)
	require.Len(t, families, len(metricset.Of(&a.stats)))
	for i, m := range metricset.Of(&a.stats) {
		f := families[i]
		assert.Equal(t, []string{m.Name, m.Help, string(m.Type)}, []string{f.name, f.help, f.kind})
		databases := map[string]int{}
		for _, s := range f.samples {
			databases[s.labels["database"]]++
		}
		assert.Equal(t, databases[a.path], databases[b.path], m.Name)
		assert.Len(t, databases, 2, m.Name)
		if m.Type != metricset.Histogram {
			require.Len(t, f.samples, 2*len(m.Samples))
			for j, s := range m.Samples {
				assert.InDelta(t, s.Value, f.samples[j].value, 0, m.Name)
				assert.Equal(t, s.Label, f.samples[j].labels[m.Label], m.Name)
			}
		}
	}
	for _, line := range []string{
		`savepoint_operation_duration_seconds_bucket{database="a.db",operation="append",le="0.0005"} 0`,
		`savepoint_operation_duration_seconds_bucket{database="a.db",operation="append",le="0.0025"} 2`,
		`savepoint_operation_duration_seconds_bucket{database="a.db",operation="append",le="+Inf"} 70`,
		`savepoint_operation_duration_seconds_sum{database="a.db",operation="append"} 2.485`,
		`savepoint_operation_duration_seconds_count{database="a.db",operation="append"} 70`,
		`savepoint_uptime_seconds{database="a.db"} 1.5`,
	} {
		assert.Contains(t, text.String(), line+"\n")
	}
}

// TestWritePrometheus_NotUTF8 checks that invalid UTF-8 is replaced, because Prometheus would
// reject the entire scrape.
func TestWritePrometheus_NotUTF8(t *testing.T) {
	var text strings.Builder
	require.NoError(t, metrics.WritePrometheus(&text, still{path: "g\xffames.db"}))
	assert.Contains(t, text.String(), "savepoint_machines{database=\"g\uFFFDames.db\"} 0\n")
}

func TestWritePrometheus_NoDatabase(t *testing.T) {
	var text strings.Builder
	require.NoError(t, metrics.WritePrometheus(&text))
	assert.Empty(t, text.String())
}

type gone struct{}

var errGone = errors.New("the client has gone")

func (gone) Write([]byte) (int, error) { return 0, errGone }

func TestWritePrometheus_Error(t *testing.T) {
	assert.ErrorIs(t, metrics.WritePrometheus(gone{}, still{stats: report.Stats{}}), errGone)
}

func TestOf_LabelsAreValidAndDistinct(t *testing.T) {
	stats := report.Stats{Feeds: map[string]report.FeedStats{"z\xe4hler": {Behind: 1}, "z\xf6hler": {Behind: 2}, "z\uFFFDhler": {Behind: 3}}}
	behind := map[string]float64{}
	for _, m := range metricset.Of(&stats) {
		for _, s := range m.Samples {
			if m.Name == "savepoint_feed_behind_records" {
				behind[s.Label] = s.Value
			}
		}
	}
	assert.Equal(t, map[string]float64{"z\uFFFDhler": 3, "z\uFFFDhler#2": 1, "z\uFFFDhler#3": 2}, behind)
	assert.Equal(t, []string{"a", "a#3", "a#2"}, metricset.LabelsOf([]still{{path: "a"}, {path: "a"}, {path: "a#2"}}))
}
