//go:build unix

package deploy

import (
	"context"
	"errors"
	"flag"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var keepIn = flag.String("dir", "", "keep the file and the servers' log in this `directory`, and reuse an existing file")

func BenchmarkDeploy(b *testing.B) {
	s, dir := fullSize, *keepIn
	if testing.Short() {
		s = shortSize
	}
	if dir == "" {
		dir = b.TempDir()
	}
	path := filepath.Join(dir, "games.db")
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		require.NoError(b, createFile(b.Context(), path, s.games))
	}
	logs, err := os.Create(filepath.Join(dir, "servers.log"))
	require.NoError(b, err)
	defer logs.Close()
	for _, how := range []mode{byHandover, byRestart} {
		b.Run(string(how), func(b *testing.B) { measure(b, how, s, path, logs) })
	}
	if b.Failed() {
		text, _ := os.ReadFile(logs.Name()) // The log is only a debugging aid.
		b.Logf("the servers' log ends with:\n%s", text[max(0, len(text)-4096):])
	}
}

// measure deploys once per iteration.
func measure(b *testing.B, how mode, s size, path string, logs *os.File) {
	addr := freeAddress(b)
	current := startServer(b, how, path, addr, logs)
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	l := startLoad(ctx, s, addr)
	settle := func() {
		time.Sleep(s.settle)
		require.Eventually(b, func() bool { return l.live.Load() == int64(s.streams) }, time.Minute, 10*time.Millisecond, "all streams are live")
	}
	settle()
	var quiet, worst figures
	for b.Loop() {
		l.touchAll(ctx)
		l.nextPeriod()
		time.Sleep(s.settle / 4)
		quiet.add(l.nextPeriod())

		old := current
		if how == byRestart {
			old.stop(b)
		}
		current = startServer(b, how, path, addr, logs)
		if how == byHandover {
			old.awaitExit(b)
		}
		settle()
		f := l.nextPeriod()
		b.Logf("failed %d, pause %v, slowest move %v, slowest list %v", f.failed, f.pause.Round(time.Millisecond), f.move.Round(time.Millisecond), f.list.Round(time.Millisecond))
		worst.add(f)
	}
	stop()
	l.running.Wait()
	current.stop(b)
	require.NoError(b, l.wrong)
	if how == byHandover && worst.failure != nil {
		b.Log("the first failure:", worst.failure)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(worst.failed), "failed")
	for unit, d := range map[string]time.Duration{"pause-ms": worst.pause, "move-ms": worst.move, "list-ms": worst.list, "quiet-move-ms": quiet.move} {
		b.ReportMetric(d.Seconds()*1000, unit)
	}
}

// freeAddress returns a loopback address that is not in use.
func freeAddress(b *testing.B) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(b, err)
	defer l.Close()
	return l.Addr().String()
}
