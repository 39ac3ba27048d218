//go:build unix && slow

package write_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

const pausedPath = "SAVEPOINT_TEST_PAUSED"

// The host pauses a server for longer than a turn, and later kills it.
func TestDowntime_OfAPausedProcess(t *testing.T) {
	const turn, pause = 2 * time.Second, 2500 * time.Millisecond
	if path := os.Getenv(pausedPath); path != "" {
		playUntilKilled(t, path, turn)
	}
	t.Parallel()
	path, began := filepath.Join(t.TempDir(), "games.db"), time.Now()
	server := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	server.Env = append(os.Environ(), pausedPath+"="+path)
	stdout, err := server.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, server.Start())
	out := bufio.NewReader(stdout)
	line, _ := out.ReadString('\n')
	require.Equal(t, "playing\n", line)

	require.NoError(t, server.Process.Signal(syscall.SIGSTOP))
	time.Sleep(pause) // A fake clock cannot pause.
	require.NoError(t, server.Process.Signal(syscall.SIGCONT))
	var lasted time.Duration
	_, err = fmt.Fscan(out, &lasted)
	require.NoError(t, err)
	require.Greater(t, lasted, turn+pause-time.Second/2, "the turn ended early")
	require.NoError(t, server.Process.Kill())
	require.Error(t, server.Wait())

	reader := openBlitz(t, path, savepoint.Options{ReadOnly: true})
	require.Greater(t, reader.db.Downtime(began), pause-time.Second/2, "the pause was not stored")
}

// playUntilKilled starts a turn, and prints how long it has lasted.
func playUntilKilled(t *testing.T, path string, turn time.Duration) {
	var s *blitzServer
	s = openBlitz(t, path, savepoint.Options{}, func(k *savepoint.Kind[blitz]) {
		k.Timer = func(g *savepoint.State[blitz]) (time.Time, savepoint.Event[blitz]) {
			if g.ID == "first" {
				return g.Updated, blitzLost{}
			}
			return g.Updated.Add(turn + s.db.Downtime(g.Updated)), blitzLost{}
		}
	})
	go s.RunTimers(context.Background())
	play := func(id string, started func()) time.Duration {
		head := dbtest.Succeeds[savepoint.Head](t)(s.Save(t.Context(), id, blitz{}))
		started()
		for r, err := range s.Watch(t.Context(), id, head.Seq) {
			require.NoError(t, err)
			return r.Time.Sub(head.Updated)
		}
		return 0
	}
	play("first", func() {}) // The timers are running once this one has fired.
	fmt.Println(int64(play("second", func() { fmt.Println("playing") })))
	time.Sleep(time.Hour)
}
