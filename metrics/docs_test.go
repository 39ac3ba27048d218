package metrics_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/metricset"
	"github.com/liap-tui/savepoint/report"
)

// TestDocs_Metrics checks that the table in docs/MONITORING.md lists all metrics in order, and that
// their types match the name suffixes that the page documents.
func TestDocs_Metrics(t *testing.T) {
	page, err := os.ReadFile("../docs/MONITORING.md")
	require.NoError(t, err)
	var want []string
	for _, m := range metricset.Of(&report.Stats{}) {
		want = append(want, strings.TrimSuffix(m.Name+"{"+m.Label+"}", "{}"))
		assert.Equal(t, m.Type == metricset.Counter, strings.HasSuffix(m.Name, "_total"), m.Name)
		assert.Equal(t, m.Type == metricset.Histogram, strings.HasSuffix(m.Name, "_duration_seconds"), m.Name)
	}
	assert.Equal(t, want, regexp.MustCompile(`savepoint_[\w{}]+`).FindAllString(string(page), -1))
}

// TestDocs_Alerts compares the alerts of docs/MONITORING.md, and their severities, with alerts.yml.
func TestDocs_Alerts(t *testing.T) {
	page, err := os.ReadFile("../docs/MONITORING.md")
	require.NoError(t, err)
	rules, err := os.ReadFile("alerts.yml")
	require.NoError(t, err)
	want, got := map[string][]string{}, map[string][]string{}
	for _, m := range regexp.MustCompile(`(?s)- alert: (\w+).*?severity: (\w+)`).FindAllStringSubmatch(string(rules), -1) {
		want[m[2]] = append(want[m[2]], m[1])
	}
	for _, m := range regexp.MustCompile(`(?m)^- (\w+): ([^.]+)`).FindAllStringSubmatch(string(page), -1) {
		got[strings.ToLower(m[1])] = regexp.MustCompile(`Savepoint\w+`).FindAllString(m[2], -1)
	}
	require.NotEmpty(t, want)
	assert.Equal(t, want, got)
}

// TestDocs_Queries checks that every metric that the dashboard and the alerts query exists.
func TestDocs_Queries(t *testing.T) {
	checkNames(t, strings.Join(queries(t), "\n"))
	for _, file := range []string{"grafana.json", "alerts.yml", "alerts_test.yml"} {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		assert.True(t, checkNames(t, string(text)), file)
	}
}

var metricName = regexp.MustCompile(`savepoint_\w+`)

// checkNames reports whether a text names only metrics that exist, and at least one.
func checkNames(t *testing.T, text string) bool {
	t.Helper()
	series := map[string]bool{}
	for _, m := range metricset.Of(&report.Stats{}) {
		series[m.Name] = true
		if m.Type == metricset.Histogram {
			series[m.Name+"_bucket"], series[m.Name+"_sum"], series[m.Name+"_count"] = true, true, true
		}
	}
	names := metricName.FindAllString(text, -1)
	ok := assert.NotEmpty(t, names)
	for _, name := range names {
		ok = assert.True(t, series[name], "there is no metric %s", name) && ok
	}
	return ok
}
