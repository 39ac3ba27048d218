package api_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/metricset"
	"github.com/liap-tui/savepoint/monitor"
	"github.com/liap-tui/savepoint/report"
)

// product lists the features other than Go names that users, scripts, dashboards and settings files
// rely on. It finds them by running the library and its commands.
func product(t *testing.T) []string {
	lines := slices.Concat(options(t), settings(t), verbs(t), metricNames(t), health(t), pages(t))
	slices.Sort(lines)
	return lines
}

// options lists the default of each option, and what the presets set.
func options(t *testing.T) (lines []string) {
	for line := range strings.Lines((*savepoint.Options)(nil).Sources()) {
		f := strings.Fields(line)
		require.Len(t, f, 3, "%q", line)
		lines = append(lines, fmt.Sprintf("default: %s %s", f[0], f[1]))
	}
	_, err := savepoint.Preset("?")
	for _, name := range quoted(t, err) {
		o, err := savepoint.Preset(name)
		require.NoError(t, err)
		for line := range strings.Lines(o.Sources()) {
			if strings.HasSuffix(strings.TrimSpace(line), "preset "+name) {
				f := strings.Fields(line)
				lines = append(lines, fmt.Sprintf("preset: %s %s %s", name, f[0], f[1]))
			}
		}
	}
	return lines
}

var inQuotes = regexp.MustCompile(`"(\w+)"`)

func quoted(t *testing.T, err error) (words []string) {
	require.Error(t, err)
	for _, m := range inQuotes.FindAllStringSubmatch(err.Error(), -1) {
		words = append(words, m[1])
	}
	require.NotEmpty(t, words)
	return words
}

// settings lists the environment variables and the keys of a settings file. It takes the keys from
// the error for an unknown key.
func settings(t *testing.T) (lines []string) {
	file := filepath.Join(t.TempDir(), "savepoint.json")
	require.NoError(t, os.WriteFile(file, []byte(`{"?????????????????????????": 1}`), 0o600))
	_, err := savepoint.FromFile(file, nil)
	require.ErrorContains(t, err, "use one of ")
	_, keys, _ := strings.Cut(err.Error(), "use one of ")
	for key := range strings.SplitSeq(keys, ", ") {
		lines = append(lines, "setting: "+key)
	}
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	for _, v := range bridge.Of(db).Variables() {
		lines = append(lines, fmt.Sprintf("variable: %s is setting %s of option %s", v[0], v[1], v[2]))
	}
	return lines
}

var (
	verbLine = regexp.MustCompile(`(?m)^  ([a-z]+(?: [a-z]+)?)  +\S`)
	flagLine = regexp.MustCompile(`^  -(\S+)( \S+)?`)
	initial  = regexp.MustCompile(`\(default (.+)\)$`)
)

// verbs lists the commands of savepoint with their arguments and flags, as shown in the help, and
// does the same for savepoint-copy.
func verbs(t *testing.T) (lines []string) {
	run := func(args []string, o ...cli.Option) string {
		var out, errors strings.Builder
		require.Zero(t, cli.Run(t.Context(), args, strings.NewReader(""), &out, &errors, o...), "%s: %s", args, &errors)
		return out.String()
	}
	overview := run([]string{"help"})
	_, statuses, _ := strings.Cut(overview, "Exit status: ")
	lines = append(lines, "command: exit statuses "+strings.Join(regexp.MustCompile(`\d+`).FindAllString(statuses, -1), " "))
	list := verbLine.FindAllStringSubmatch(overview, -1)
	require.NotEmpty(t, list)
	for _, m := range list {
		lines = append(lines, usage(t, "savepoint "+m[1], run(append([]string{"help"}, strings.Fields(m[1])...)))...)
	}
	return append(lines, usage(t, "savepoint-copy", run([]string{"-help"}, cli.Copies("", nil), cli.Name("savepoint-copy")))...)
}

// usage lists the arguments and flags in the help of a command. It ignores the placeholders for
// their values.
func usage(t *testing.T, name, help string) (lines []string) {
	first, _, _ := strings.Cut(help, "\n")
	args, ok := strings.CutPrefix(first, "usage: "+name)
	require.True(t, ok, "%s: %s", name, first)
	lines = append(lines, strings.TrimSpace("command: "+name+strings.Replace(args, " [flags]", "", 1)))
	_, flags, _ := strings.Cut(help, "\nflags:\n")
	for line := range strings.Lines(flags) {
		line = strings.TrimRight(line, "\n")
		if m := flagLine.FindStringSubmatch(line); m != nil {
			value := ""
			if m[2] != "" {
				value = " value"
			}
			lines = append(lines, "command: "+name+" -"+m[1]+value)
		}
		if m := initial.FindStringSubmatch(line); m != nil {
			lines[len(lines)-1] += " = " + m[1]
		}
	}
	return lines
}

// metricNames lists the metrics with their types, and with the values of their labels.
func metricNames(t *testing.T) (lines []string) {
	db := memory(t)
	s := db.Stats()
	for _, m := range metricset.Of(&s) {
		lines = append(lines, strings.TrimSpace(fmt.Sprintf("metric: %s %s %s", m.Name, m.Type, m.Label)))
		for _, sample := range m.Samples {
			if m.Label != "" {
				lines = append(lines, fmt.Sprintf("metric: %s has %s=%s", m.Name, m.Label, sample.Label))
			}
		}
	}
	return lines
}

func memory(t *testing.T) *savepoint.DB {
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// judged is a database with a fixed health status.
type judged struct {
	monitor.Database
	health report.Health
}

func (j judged) Health() report.Health { return j.health }

// health lists the responses of the health endpoint for load balancers.
func health(t *testing.T) (lines []string) {
	db := memory(t)
	for _, status := range []report.HealthStatus{report.Good, report.Degraded, report.Failing} {
		w := httptest.NewRecorder()
		all := report.Health{Status: status, Reasons: []report.HealthReason{{Status: status, What: "what", Text: "text"}}, DiskFull: 1, QueueFull: 1, Unavailable: 1}
		monitor.HealthHandler(judged{db, all}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
		lines = append(lines, fmt.Sprintf("http: health %s is %d %s", status, w.Code, w.Header().Get("Content-Type")))
		var answer map[string]any
		require.NoError(t, json.Unmarshal(w.Body.Bytes(), &answer))
		for _, field := range fields("", answer[db.Path()]) {
			lines = append(lines, "http: health has "+field)
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

// fields lists the fields of a JSON value.
func fields(above string, v any) (names []string) {
	switch v := v.(type) {
	case map[string]any:
		for name, e := range v {
			names = append(append(names, above+name), fields(above+name+".", e)...)
		}
	case []any:
		for _, e := range v {
			names = append(names, fields(above, e)...)
		}
	}
	return names
}

// pages lists the routes of package inspect, which it takes from the response to an unknown route.
func pages(t *testing.T) (lines []string) {
	w := httptest.NewRecorder()
	all := inspect.Options{Allow: func(*http.Request) bool { return true }}
	inspect.Handler(memory(t), all).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/none", nil))
	require.Equal(t, http.StatusNotFound, w.Code)
	_, names, found := strings.Cut(w.Body.String(), "use one of ")
	require.True(t, found, "%s", w.Body)
	for name := range strings.SplitSeq(strings.TrimSpace(names), ", ") {
		lines = append(lines, "http: inspect "+name)
	}
	return lines
}
