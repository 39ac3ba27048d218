package threshold_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/internal/threshold"
)

func TestVariable_IgnoredByApplications(t *testing.T) {
	if long.Emulator() != "" {
		t.Skip("the emulator does not run the programs that a test builds")
	}
	program := filepath.Join(t.TempDir(), "program.exe")
	out, err := exec.Command("go", "build", "-o", program, "./testdata/program").CombinedOutput()
	require.NoError(t, err, "%s", out)
	for _, value := range []string{"x", "program.batch=1"} {
		cmd := exec.Command(program)
		cmd.Env = append(os.Environ(), threshold.Variable+"="+value)
		out, err := cmd.CombinedOutput()
		assert.NoError(t, err, value)
		assert.Equal(t, "100", string(out), value)
	}
}
