package long_test

import (
	"fmt"
	"os"
	"os/exec"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
)

func TestMain(m *testing.M) { os.Exit(long.Run(m)) }

// TestRun_Benchmarks checks that benchmarks run with the system's temporary directory and the
// default GOGC.
func TestRun_Benchmarks(t *testing.T) {
	const child = "LONG_TEST_CHILD"
	if os.Getenv(child) != "" {
		fmt.Printf("TMPDIR=%q GOGC=%d\n", os.Getenv("TMPDIR"), debug.SetGCPercent(100))
		return
	}
	for bench, want := range map[string]string{"": "GOGC=400", ".": `TMPDIR="" GOGC=100`} {
		c := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.bench="+bench)
		c.Env = append(os.Environ(), child+"=1", "TMPDIR=", "GOGC=", long.Variable+"=")
		out, err := c.CombinedOutput()
		require.NoError(t, err, "%s", out)
		assert.Contains(t, string(out), want)
	}
}
