//go:build unix

package repo_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// withenv runs a command as the guides do, with a settings file that has the given text.
func withenv(t *testing.T, settings string, command ...string) (string, error) {
	file := filepath.Join(t.TempDir(), "server.env")
	require.NoError(t, os.WriteFile(file, []byte(settings), 0o600))
	cmd := exec.Command("examples/deploy/withenv.sh", append([]string{file}, command...)...)
	cmd.Env, cmd.Stdin = []string{"PATH=" + os.Getenv("PATH"), "BASE=/srv"}, strings.NewReader("y")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestWithenv_SettingsArriveAsWritten(t *testing.T) {
	inRoot(t)
	const url = "s3://studio/games?endpoint=https://store.example&region=auto"
	for settings, want := range map[string]string{
		"X=" + url + "\n":                  url,
		"X=a $BASE  `b` $(c) \\n;d #e *\n": "a $BASE  `b` $(c) \\n;d #e *",
		"X=it's\n":                         "it's",
		"X='half\n":                        "'half",
		"X=\n":                             "",
		"# a comment\n\n  X=1\nX=2":        "2",
		"\ufeffX=1\r\nY=2\r\n":             "1",
		`X="a"b&c"d"`:                      `"a"b&c"d"`,
		"X='a' b":                          "'a' b",
		"X='it's'":                         "'it's'",

		// These were written for a shell.
		"X='" + url + "'\n":        url,
		"export X='$BASE' # why\n": "$BASE",
		`X="$BASE/my keys"`:        "/srv/my keys",
		`X="$BASE"/keys`:           "/srv/keys",
		`X="$UNSET/keys"`:          "/keys",
		"export \tX='a&b';":        "a&b",
		`X="a\"b"`:                 `a"b`,
		`X="$(echo "a b")"`:        "a b",
		"Y='1' X='2'":              "2",
		`X='it'\''s'`:              "it's",
	} {
		got, err := withenv(t, settings, "printenv", "X")
		if assert.NoError(t, err, "%q: %s", settings, got) {
			assert.Equal(t, want+"\n", got, "%q", settings)
		}
	}
	got, err := withenv(t, "X=1\n", "cat")
	require.NoError(t, err)
	assert.Equal(t, "y", got, "the command rollback asks a question")
}

func TestWithenv_RejectsOtherLines(t *testing.T) {
	inRoot(t)
	for _, line := range []string{"secret", "X = secret", "=secret", "1X=secret", "X: secret"} {
		got, err := withenv(t, "Y=1\n"+line+"\n", "echo", "started")
		assert.Error(t, err, line)
		assert.Contains(t, got, "line 2 of ", line)
		assert.NotRegexp(t, "secret|started", got, line)
	}
}
