package metrics_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/metrics"
)

// promtool runs Prometheus's promtool with the given input.
func promtool(t *testing.T, input string, args ...string) {
	t.Helper()
	path, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is missing")
	}
	command := exec.CommandContext(t.Context(), path, args...)
	command.Stdin = strings.NewReader(input)
	out, err := command.CombinedOutput()
	assert.NoError(t, err, "%s", out)
}

func TestPromtool_Alerts(t *testing.T) {
	promtool(t, "", "check", "rules", "alerts.yml")
	promtool(t, "", "test", "rules", "alerts_test.yml")
}

func TestPromtool_Text(t *testing.T) {
	var text strings.Builder
	require.NoError(t, metrics.WritePrometheus(&text, stillOf("a \"new\" \\\n.db", 3)))
	promtool(t, text.String(), "check", "metrics")
}

// TestPromtool_Board checks the dashboard's queries. It wraps them in rules, because promtool
// checks only queries in rules.
func TestPromtool_Board(t *testing.T) {
	var rules strings.Builder
	rules.WriteString("groups: [{name: board, rules: [\n")
	for i, query := range queries(t) {
		query, err := json.Marshal(strings.ReplaceAll(query, "$__rate_interval", "5m"))
		require.NoError(t, err)
		fmt.Fprintf(&rules, "{record: 'query:%d', expr: %s},\n", i, query)
	}
	rules.WriteString("]}]\n")
	file := filepath.Join(t.TempDir(), "board.yml")
	require.NoError(t, os.WriteFile(file, []byte(rules.String()), 0o600))
	promtool(t, "", "check", "rules", file)
}

// queries returns the queries of all panels of grafana.json.
func queries(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile("grafana.json")
	require.NoError(t, err)
	var board struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	require.NoError(t, json.Unmarshal(text, &board))
	var all []string
	for _, p := range board.Panels {
		for _, target := range p.Targets {
			all = append(all, target.Expr)
		}
	}
	require.NotEmpty(t, all)
	return all
}
