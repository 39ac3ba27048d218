//go:build unix

package handover_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The tests in this file imitate a process from before protocol 1. It states no number, and sends no
// inventory.

func TestProtocol_NewProcessIsTooOld(t *testing.T) {
	h := newHost(t)
	t.Chdir(filepath.Dir(h.path))
	old := h.run(release{Name: "old"})
	h.move(old)
	c, err := net.Dial("unix", "games.db.handover")
	require.NoError(t, err)
	defer c.Close()
	fmt.Fprintf(c, `{"type":"hello","version":1,"timeout":%d}`+"\n"+`{"type":"extract","dir":"."}`+"\n", waitLimit)
	replies, err := io.ReadAll(c)
	require.NoError(t, err)
	assert.Contains(t, string(replies), "the new process uses handover protocol 0, but the other needs at least 1: stop the running process first")
	h.awaitFiles("games.db", "games.db.admin", "games.db.handover")
	h.move(old)
	h.finish(old)
}

func TestProtocol_RunningProcessIsTooOld(t *testing.T) {
	h := newHost(t)
	t.Chdir(filepath.Dir(h.path))
	l, err := net.Listen("unix", "games.db.handover")
	require.NoError(t, err)
	defer l.Close()
	next := h.run(release{Name: "new"})
	c, err := l.Accept()
	require.NoError(t, err)
	defer c.Close()
	for lines := bufio.NewScanner(c); lines.Scan(); {
		switch line := lines.Text(); {
		case strings.Contains(line, `"type":"hello"`):
			fmt.Fprintln(c, `{"type":"welcome","reachable":true}`)
		case strings.Contains(line, `"type":"extract"`):
			fmt.Fprintln(c, `{"type":"extracted"}`)
		default:
			require.Contains(t, line, `"type":"error"`)
		}
	}
	assert.ErrorContains(t, next.wait(), "the running process uses handover protocol 0, but the other needs at least 1: stop the running process first")
	h.awaitFiles("games.db.handover")
}
