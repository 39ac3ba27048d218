package metrics_test

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/metricset"
	"github.com/liap-tui/savepoint/report"
)

// metricOf returns one metric.
func metricOf(t *testing.T, s *report.Stats, name string) metricset.Metric {
	t.Helper()
	all := metricset.Of(s)
	i := slices.IndexFunc(all, func(m metricset.Metric) bool { return m.Name == name })
	require.GreaterOrEqual(t, i, 0, name)
	return all[i]
}

// TestOf_ErrorsFromTheStart checks that every operation that package savepoint counts has an error
// sample even before its first error.
func TestOf_ErrorsFromTheStart(t *testing.T) {
	source, err := os.ReadFile("../internal/core/metrics.go")
	require.NoError(t, err)
	list := regexp.MustCompile(`opNames = \[ops\]string\{([^}]*)\}`).FindSubmatch(source)
	require.NotNil(t, list, "the names of the operations")
	var want []string
	for _, name := range regexp.MustCompile(`"(\w+)"`).FindAllSubmatch(list[1], -1) {
		want = append(want, string(name[1]))
	}
	slices.Sort(want)
	want = slices.Compact(want)

	s := stillOf("a.db", 1).stats
	for name, errs := range map[string]float64{"savepoint_refused_operations_total": 2, "savepoint_failed_operations_total": 1} {
		var got []string
		for _, sample := range metricOf(t, &s, name).Samples {
			got = append(got, sample.Label)
			if sample.Label == "append" {
				assert.InDelta(t, errs, sample.Value, 0)
			} else {
				assert.Zero(t, sample.Value)
			}
		}
		assert.Equal(t, want, got)
	}
}

func TestOf_Stopped(t *testing.T) {
	assert.Zero(t, metricOf(t, &report.Stats{}, "savepoint_writing_stopped").Samples[0].Value)
	assert.InDelta(t, 1, metricOf(t, &report.Stats{Stopped: errors.New("the disk")}, "savepoint_writing_stopped").Samples[0].Value, 0)
}

func TestOf_ContinuousBackup(t *testing.T) {
	s := &report.Stats{Continuous: report.ContinuousStats{Incomplete: true, OtherServer: true, Lease: "uncertain"}}
	for name, want := range map[string][]metricset.Sample{
		"incomplete": {{Value: 1}},
		"conflict":   {{Label: "database"}, {Label: "server", Value: 1}},
		"lease":      {{Label: "held"}, {Label: "uncertain", Value: 1}, {Label: "lost"}},
	} {
		assert.Equal(t, want, metricOf(t, s, "savepoint_continuous_backup_"+name).Samples)
	}
}
