package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFigures(t *testing.T) {
	f := figuresIn("$ space -n 1\nstage\tfile\nclosed\t2.5\n" +
		"### durable, 8 writers\n\n| peer | file | appends/s |\n|---|---:|---:|\n| pebble | new | 28.2k (20k to 30k) |\n| pebble | used | 3,000 |\n\n" +
		"BenchmarkA/b-2 \t 5 \t 9000 ns/op\nBenchmarkA/b-2 \t 5 \t 1000 ns/op\nBenchmarkA/b-2 \t 5 \t 2000 ns/op\n")
	text, err := f.fill("{-n 1; closed; file} {8 writers; pebble new; appends/s} {used; appends/s} {A/b; ns/op :1e3}")
	require.NoError(t, err)
	require.Equal(t, "2.50 28.2k 3000 2.00", text)
	_, err = f.fill("{appends/s} {gone}")
	require.ErrorContains(t, err, "matches 2 figures")
	require.ErrorContains(t, err, "matches 0 figures")
}

func TestJobs(t *testing.T) {
	jobs := table{commands: []string{"a", "b -count {rounds}"}}.jobs(2)
	require.Equal(t, []job{{"a", 0}, {"b -count 2", 0}, {"a", 1}}, jobs)
}

// TestPage checks that each table in the pages matches its definition, with a number for each
// placeholder.
func TestPage(t *testing.T) {
	var page []byte
	for _, path := range pages {
		text, err := os.ReadFile("../../" + path)
		require.NoError(t, err)
		page = append(page, text...)
	}
	for _, table := range parseTables(definitions) {
		want, found := replace(page, table.name, placeholder.ReplaceAllString(table.text, "FIGURE"))
		require.True(t, found, table.name)
		require.True(t, regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(string(want)), "FIGURE", `[\d.]+k?`)).Match(page), table.name)
	}
}
