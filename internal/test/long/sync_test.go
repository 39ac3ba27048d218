package long_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/sys/nosync"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestSkipSyncs checks which runs skip syncs.
func TestSkipSyncs(t *testing.T) {
	const child = "LONG_TEST_CHILD"
	if os.Getenv(child) != "" {
		fmt.Println("skips:", nosync.Enabled())
		return
	}
	for _, c := range []struct{ sync, size, bench, want string }{
		{want: fmt.Sprint("skips: ", runtime.GOOS != "linux")},
		{size: "0.01", want: "skips: false"},
		{bench: ".", want: "skips: false"},
		{sync: "on", want: "skips: false"},
		{sync: "off", want: "skips: true"},
		{sync: "no", want: `SAVEPOINT_TEST_SYNC=no: want "on", "off"`},
	} {
		cmd := long.Self("-test.run=^"+t.Name()+"$", "-test.bench="+c.bench)
		cmd.Env = append(os.Environ(), child+"=1", long.SyncVariable+"="+c.sync, long.Variable+"="+c.size)
		out, _ := cmd.CombinedOutput()
		assert.Contains(t, string(out), c.want, "%+v", c)
	}
}

// TestSkipSyncs_OnlyInTests checks that a program ignores the variable, even if it links package
// long.
func TestSkipSyncs_OnlyInTests(t *testing.T) {
	long.Sweep(t)
	cmd := exec.Command("go", "run", filepath.Join("testdata", "program.go"))
	cmd.Env = append(os.Environ(), long.SyncVariable+"=off")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	assert.Equal(t, "skips: false\n", string(out))
}
