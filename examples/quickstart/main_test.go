package main

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestMain_Remembers runs the quick start twice, as a reader would.
func TestMain_Remembers(t *testing.T) {
	readme, err := os.ReadFile("../../README.md")
	require.NoError(t, err)
	t.Chdir(t.TempDir())
	for _, want := range []string{"played card 1 (table: [card 1])", "played card 2 (table: [card 1 card 2])"} {
		assert.Equal(t, want+"\n", output(t))
		assert.Contains(t, string(readme), "`"+want+"`")
	}
}

// TestReadme_Page edits the quick start as the README describes, and opens the inspector.
func TestReadme_Page(t *testing.T) {
	long.Sweep(t)
	readme, err := os.ReadFile("../../README.md")
	require.NoError(t, err)
	program, err := os.ReadFile("main.go")
	require.NoError(t, err)
	said := regexp.MustCompile("import `([^`]+)` and `([^`]+)`,\\sreplace\\s`([^`]+)`[^`]+```text\n([^`]+)```").FindSubmatch(readme)
	require.NotNil(t, said)
	l, err := net.Listen("tcp", "localhost:0")
	require.NoError(t, err)
	address := l.Addr().String()
	require.NoError(t, l.Close())
	text := strings.Replace(string(program), "import (", "import (\n\""+string(said[1])+"\"\n\""+string(said[2])+"\"", 1)
	text = strings.Replace(text, string(said[3]), strings.ReplaceAll(string(said[4]), "localhost:8080", address), 1)

	dir := t.TempDir()
	changed, cards := filepath.Join(dir, "main.go"), filepath.Join(dir, "cards.exe") // Windows needs the extension.
	require.NoError(t, os.WriteFile(changed, []byte(text), 0o600))
	out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", cards, changed).CombinedOutput()
	require.NoError(t, err, "%s", out)

	server := exec.Command(cards)
	server.Dir = dir
	stdout, err := server.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, server.Start())
	defer func() { _ = server.Process.Kill(); _ = server.Wait() }()
	lines := bufio.NewScanner(stdout)
	for !strings.HasPrefix(lines.Text(), "http://") {
		require.True(t, lines.Scan(), "the program prints the address: %v", lines.Err())
	}
	var page string
	require.Eventually(t, func() bool {
		r, err := http.Get(strings.Replace(lines.Text(), "?", "timeline?kind=cards&id=game-1&", 1))
		if err != nil {
			return false
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		page = string(b)
		return err == nil
	}, time.Minute, 10*time.Millisecond)
	assert.Contains(t, page, `["played"]`)
}

func output(t *testing.T) string {
	t.Helper()
	r, w, err := os.Pipe()
	require.NoError(t, err)
	old := os.Stdout
	os.Stdout = w
	main()
	os.Stdout = old
	require.NoError(t, w.Close())
	b, err := io.ReadAll(r)
	require.NoError(t, err)
	return string(b)
}
