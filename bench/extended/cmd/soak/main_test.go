package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/bench/extended/measure"
)

func TestRun(t *testing.T) {
	var out strings.Builder
	o := measure.Rated{Machines: 2, Writers: 2, Rate: 1000, Duration: 100 * time.Millisecond}
	require.NoError(t, run(&out, t.TempDir(), o, 2))
	require.Regexp(t, `^minute\t.*\n1\t100\t.*\n2\t100\t.*\nClose\t+\d+\n$`, out.String())
	require.ErrorContains(t, run(&out, t.TempDir(), o, 0), "must be positive")
}
