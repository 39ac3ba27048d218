package prometheus_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/metricset"
	"github.com/liap-tui/savepoint/metrics"
	savepointprometheus "github.com/liap-tui/savepoint/metrics/prometheus"
)

// parse parses the text format, and returns the text of the samples by metric name.
func parse(t *testing.T, text []byte) map[string][]string {
	t.Helper()
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(text))
	require.NoError(t, err)
	samples := map[string][]string{}
	for name, f := range families {
		head := f.GetType().String() + " " + f.GetHelp()
		for _, m := range f.GetMetric() {
			samples[name] = append(samples[name], head+" "+m.String())
		}
	}
	return samples
}

// gathered returns the output of a registry with the given collectors, in the text format.
func gathered(t *testing.T, collectors ...prometheus.Collector) []byte {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	for _, c := range collectors {
		require.NoError(t, registry.Register(c))
	}
	families, err := registry.Gather()
	require.NoError(t, err)
	var text bytes.Buffer
	for _, f := range families {
		_, err := expfmt.MetricFamilyToText(&text, f)
		require.NoError(t, err)
	}
	return text.Bytes()
}

// TestCollector_SameAsWritePrometheus compares all names, types, help texts, labels and values.
func TestCollector_SameAsWritePrometheus(t *testing.T) {
	a, b := stillOf(t, "a.db", 3), stillOf(t, "a \"new\" \\ place\nand \xff.db", 70)
	var text bytes.Buffer
	require.NoError(t, metrics.WritePrometheus(&text, a, b))
	want := parse(t, text.Bytes())
	require.Len(t, want, len(metricset.Of(&a.stats)))
	for name, samples := range parse(t, gathered(t, savepointprometheus.NewCollector(a, b))) {
		assert.ElementsMatch(t, want[name], samples, name)
		delete(want, name)
	}
	assert.Empty(t, want, "only in the text")
}

// TestCollector_OneForEachDatabase registers a separate Collector for a database that is opened
// later.
func TestCollector_OneForEachDatabase(t *testing.T) {
	a, b := stillOf(t, "a.db", 1), stillOf(t, "b.db", 2)
	together := gathered(t, savepointprometheus.NewCollector(a, b))
	assert.Equal(t, string(together), string(gathered(t, savepointprometheus.NewCollector(a), savepointprometheus.NewCollector(b))))

	registry := prometheus.NewRegistry()
	require.NoError(t, registry.Register(savepointprometheus.NewCollector(a)))
	assert.Error(t, registry.Register(savepointprometheus.NewCollector(a)), "the same database twice")
}

// TestCollector_Lint checks the names against the Prometheus naming rules.
func TestCollector_Lint(t *testing.T) {
	problems, err := testutil.CollectAndLint(savepointprometheus.NewCollector(stillOf(t, "a.db", 3)))
	require.NoError(t, err)
	assert.Empty(t, problems)
}

// TestBounds checks the bucket bounds against a database's counts. For each bound, it makes one
// write that takes 7/8 of the bound and one that takes a nanosecond longer than the bound.
func TestBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, err := savepoint.Open(savepoint.Memory, nil)
		require.NoError(t, err)
		defer db.Close()
		s, err := savepoint.Register(db, savepoint.Kind[tally]{Name: "tally", Events: savepoint.Events[tally]{"added": added{}}, Unrecorded: true})
		require.NoError(t, err)
		for _, bound := range metricset.Bounds() {
			for _, takes := range []time.Duration{bound * 7 / 8, bound + 1} {
				_, err := s.Update(t.Context(), "t-1", func(m *savepoint.Machine[tally]) error {
					time.Sleep(takes)
					return m.Append(added{1})
				})
				require.NoError(t, err)
			}
		}
		within := db.Stats().Operations["update"].Within
		for i, bound := range metricset.Bounds() {
			assert.EqualValues(t, 2*i+1, within[i], "up to %v", bound)
		}
	})
}
