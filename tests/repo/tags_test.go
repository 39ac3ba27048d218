package repo_test

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/tests/internal/source"
)

// make slow runs only tests and fuzz targets, and the commands for benchmarks do not set the tag.
func TestHouse_SlowFilesHaveNoExamplesOrBenchmarks(t *testing.T) {
	inRoot(t)
	tagged := regexp.MustCompile(`(?m)^//go:build .*\bslow\b`)
	neverRun := regexp.MustCompile(`(?m)^func (Example|Benchmark)\w*`)
	for _, f := range source.Files(t) {
		if !f.Test() {
			continue
		}
		if text := read(t, f.Path); tagged.MatchString(text) {
			assert.Empty(t, neverRun.FindAllString(text, -1), "%s has the tag slow, so nothing runs these: move them to a file without it", f.Path)
		}
	}
}
