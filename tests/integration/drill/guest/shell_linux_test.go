package guest

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func try(script string) (string, error) {
	out, err := exec.Command("sh", "-ec", script).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// sh runs a script that must succeed, and returns its output.
func sh(t *testing.T, script string) string {
	t.Helper()
	out, err := try(script)
	require.NoError(t, err, "%s\n%s", script, out)
	return out
}

// fails runs a script that must fail with a reason that matches a regular expression.
func fails(t *testing.T, script, reason string) {
	t.Helper()
	out, err := try(script)
	t.Logf("$ %s\n%s", script, out)
	require.Error(t, err)
	assert.Regexp(t, reason, out)
}

// until repeats a script until it succeeds.
func until(t *testing.T, script string) {
	t.Helper()
	await(t, script, func() bool { _, err := try(script); return err == nil })
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(6 * time.Minute); !done(); time.Sleep(500 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "gave up waiting for %s", what)
	}
}

func property(t *testing.T, name string) string {
	t.Helper()
	return sh(t, "systemctl show dice --value -p "+name)
}
