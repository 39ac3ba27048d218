package metrics

import (
	"bufio"
	"io"
	"strconv"
	"strings"
	"sync"

	"github.com/liap-tui/savepoint/internal/metricset"
)

// ContentType is the media type of the output of [WritePrometheus].
const ContentType = "text/plain; version=0.0.4; charset=utf-8"

// WritePrometheus writes the metrics of the databases in the Prometheus text format. Each sample
// has a "database" label with the path, and a suffix such as #2 if several databases have the same
// one. It returns the first error from w.
func WritePrometheus(w io.Writer, databases ...Source) error {
	b := bufio.NewWriter(w)
	all := make([][]metricset.Metric, len(databases))
	var asked sync.WaitGroup
	for i, db := range databases {
		asked.Go(func() { // concurrently, because an unreachable database server delays the call
			s := db.Stats()
			all[i] = metricset.Of(&s)
		})
	}
	asked.Wait()
	if len(all) == 0 {
		return nil
	}
	labels := metricset.LabelsOf(databases)
	for i, m := range all[0] {
		t := text{Writer: b, name: m.Name}
		t.line("# HELP ", m.Name, " ", m.Help)
		t.line("# TYPE ", m.Name, " ", string(m.Type))
		for j := range databases {
			for _, s := range all[j][i].Samples {
				t.labels = `database="` + escape(labels[j]) + `"`
				if m.Label != "" {
					t.labels += "," + m.Label + `="` + escape(s.Label) + `"`
				}
				t.sample(&s)
			}
		}
	}
	return b.Flush() // returns the first write error
}

// text writes the samples of one metric.
type text struct {
	*bufio.Writer
	name, labels string
}

func (t *text) line(parts ...string) {
	for _, p := range parts {
		_, _ = t.WriteString(p) // Flush returns the error
	}
	_ = t.WriteByte('\n')
}

func (t *text) sample(s *metricset.Sample) {
	if s.Duration == nil {
		t.line(t.name, "{", t.labels, "} ", number(s.Value))
		return
	}
	for i, bound := range metricset.Bounds() {
		t.line(t.name, "_bucket{", t.labels, `,le="`, number(bound.Seconds()), `"} `, strconv.FormatInt(s.Duration.Within[i], 10))
	}
	t.line(t.name, "_bucket{", t.labels, `,le="+Inf"} `, strconv.FormatInt(s.Duration.Count, 10))
	t.line(t.name, "_sum{", t.labels, "} ", number(s.Duration.Sum.Seconds()))
	t.line(t.name, "_count{", t.labels, "} ", strconv.FormatInt(s.Duration.Count, 10))
}

func number(v float64) string { return strconv.FormatFloat(v, 'g', -1, 64) }

var escape = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`).Replace
