package metrics_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// family is a metric family in the Prometheus text format.
type family struct {
	name, help, kind string
	samples          []sample
}

// sample is one line.
type sample struct {
	name   string
	labels map[string]string
	value  float64
}

// key identifies a sample's series, ignoring the le label.
func (s sample) key() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(s.labels)) {
		if name != "le" {
			fmt.Fprintf(&b, "%s=%q,", name, s.labels[name])
		}
	}
	return b.String()
}

var (
	headLine   = regexp.MustCompile(`^# (HELP|TYPE) ([a-z][a-z0-9_]*) (.+)$`)
	sampleLine = regexp.MustCompile(`^([a-z][a-z0-9_]*)\{(.*)\} (\S+)$`)
	oneLabel   = regexp.MustCompile(`^([a-z][a-z0-9_]*)="((?:[^"\\]|\\["\\n])*)"(?:,|$)`)
	plain      = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\n`, "\n")
)

// parse parses the text format strictly. Each metric must appear once, with its help, its type and
// then all of its samples.
func parse(text string) ([]family, error) {
	lines, ends := strings.CutSuffix(text, "\n")
	if !ends {
		return nil, fmt.Errorf("the last line does not end")
	}
	var all []family
	seen := map[string]bool{}
	for line := range strings.SplitSeq(lines, "\n") {
		head := headLine.FindStringSubmatch(line)
		if head != nil && head[1] == "HELP" {
			if seen[head[2]] {
				return nil, fmt.Errorf("%s comes twice", head[2])
			}
			seen[head[2]] = true
			all = append(all, family{name: head[2], help: head[3]})
			continue
		}
		if len(all) == 0 {
			return nil, fmt.Errorf("%q comes before a help", line)
		}
		f := &all[len(all)-1]
		if head != nil {
			if f.name != head[2] || f.kind != "" {
				return nil, fmt.Errorf("%q does not follow the help of its metric", line)
			}
			f.kind = head[3]
			continue
		}
		s, err := parseSample(line)
		if err != nil {
			return nil, err
		}
		if series := fmt.Sprintf("%s{%sle=%s}", s.name, s.key(), s.labels["le"]); seen[series] {
			return nil, fmt.Errorf("%s comes twice", series)
		} else {
			seen[series] = true
		}
		f.samples = append(f.samples, s)
	}
	for i := range all {
		if err := all[i].check(); err != nil {
			return nil, fmt.Errorf("%s: %w", all[i].name, err)
		}
	}
	return all, nil
}

func parseSample(line string) (sample, error) {
	m := sampleLine.FindStringSubmatch(line)
	if m == nil {
		return sample{}, fmt.Errorf("%q is no sample", line)
	}
	s := sample{name: m[1], labels: map[string]string{}}
	for rest := m[2]; rest != ""; {
		l := oneLabel.FindStringSubmatch(rest)
		if l == nil {
			return s, fmt.Errorf("%q does not begin with a label", rest)
		}
		if _, ok := s.labels[l[1]]; ok {
			return s, fmt.Errorf("%q has the label %s twice", line, l[1])
		}
		s.labels[l[1]] = plain.Replace(l[2])
		rest = rest[len(l[0]):]
	}
	var err error
	s.value, err = strconv.ParseFloat(m[3], 64)
	return s, err
}

// check verifies that the samples fit the metric's type.
func (f *family) check() error {
	switch f.kind {
	case "histogram":
		return f.checkHistogram()
	case "counter", "gauge":
		for _, s := range f.samples {
			if s.name != f.name {
				return fmt.Errorf("a sample of %s", s.name)
			}
			if f.kind == "counter" && s.value < 0 {
				return fmt.Errorf("a counter of %v", s.value)
			}
		}
		return nil
	}
	return fmt.Errorf("the type %q", f.kind)
}

// checkHistogram requires that each series has its buckets in order with nondecreasing counts, then
// the sum, and then a count that equals the last bucket's.
func (f *family) checkHistogram() error {
	bound, count, series, sum := -1.0, 0.0, "", false // A bound of -1 means that no bucket has been seen yet.
	for _, s := range f.samples {
		if bound < 0 {
			series = s.key()
		} else if s.key() != series {
			return fmt.Errorf("%s follows %s, which has no count", s.key(), series)
		}
		switch s.name {
		case f.name + "_bucket":
			le, err := strconv.ParseFloat(s.labels["le"], 64)
			if err != nil || le <= bound || s.value < count || sum {
				return fmt.Errorf("the bucket %q with %v follows %v with %v", s.labels["le"], s.value, bound, count)
			}
			bound, count = le, s.value
		case f.name + "_sum":
			sum = true
		case f.name + "_count":
			if !sum || s.value != count || strconv.FormatFloat(bound, 'g', -1, 64) != "+Inf" {
				return fmt.Errorf("the count %v follows the bucket %v with %v", s.value, bound, count)
			}
			bound, count, sum = -1, 0, false
		default:
			return fmt.Errorf("a sample of %s", s.name)
		}
	}
	if bound >= 0 {
		return fmt.Errorf("%s has no count", series)
	}
	return nil
}

// TestParse_Refuses checks that the parser of these tests rejects inputs that have one error each.
func TestParse_Refuses(t *testing.T) {
	const good = "# HELP a_seconds Time.\n# TYPE a_seconds histogram\n" +
		"a_seconds_bucket{le=\"1\"} 2\na_seconds_bucket{le=\"+Inf\"} 3\na_seconds_sum{} 5\na_seconds_count{} 3\n" +
		"# HELP b B.\n# TYPE b gauge\nb{x=\"1\"} 4\nb{x=\"2\"} 4\n"
	_, err := parse(good)
	assert.NoError(t, err)
	for was, is := range map[string]string{
		"} 2\n":                        "} 4\n",
		"count{} 3":                    "count{} 4",
		"a_seconds_sum{} 5\n":          "",
		"a_seconds_count{} 3\n":        "",
		"bucket{le=\"+Inf\"}":          "bucket{le=\"9\"}",
		"le=\"1\"":                     "le=\"x\"",
		"# HELP b":                     "# HELP a_seconds",
		"# HELP b B.\n":                "",
		"# TYPE b gauge\n":             "",
		"b gauge":                      "b number",
		"b{x=\"2\"}":                   "b{x=\"1\"}",
		"x=\"1\"":                      "x=\"1\"\"",
		"b{x=\"1\"} 4\n":               "c{x=\"1\"} 4\n",
		"b{x=\"1\"} 4":                 "b{x=\"1\",x=\"2\"} 4",
		"b{x=\"2\"} 4\n":               "b{x=\"2\"} 4",
		"b{x=\"2\"} 4":                 "b{x=\"2\\t\"} 4",
		"b{x=\"1\"} 4\nb{x=\"2\"} 4\n": "b{x=\"1\n\"} 4\n",
	} {
		assert.Contains(t, good, was)
		_, err := parse(strings.Replace(good, was, is, 1))
		assert.Error(t, err, "%q for %q", is, was)
	}
}
