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

func BenchmarkDeploy(b *testing.B) { deploy(b, fullSize, "games.db", byHandover, byRestart) }

// BenchmarkDeployRecorded is like BenchmarkDeploy, with Kind.Recorded.
func BenchmarkDeployRecorded(b *testing.B) {
	b.Setenv(recordedVariable, "1")
	deploy(b, fullSize, "recorded.db", byHandover, byRestart)
}

// BenchmarkMigration hands a file with many finished games over to releases that each add a
// migration, and list the lobby before they serve.
func BenchmarkMigration(b *testing.B) { deploy(b, migrationSize, "aged.db", byHandover) }

func deploy(b *testing.B, s size, file string, modes ...mode) {
	dir := *keepIn
	if migrate := s.migrate; testing.Short() {
		s = shortSize
		s.migrate = migrate
	}
	if dir == "" {
		dir = b.TempDir()
	}
	path := filepath.Join(dir, file)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		require.NoError(b, createFile(b.Context(), path, s))
	}
	logs, err := os.Create(filepath.Join(dir, "servers.log"))
	require.NoError(b, err)
	defer logs.Close()
	for _, how := range modes {
		b.Run(string(how), func(b *testing.B) { measure(b, how, s, path, logs) })
	}
	if b.Failed() {
		text, _ := os.ReadFile(logs.Name()) // The log is only a debugging aid.
		b.Logf("the servers' log ends with:\n%s", text[max(0, len(text)-4096):])
	}
}

// measure deploys once per iteration.
func measure(b *testing.B, how mode, s size, path string, logs *os.File) {
	if s.migrate { // The first release could not open the file again.
		data, err := os.ReadFile(path)
		require.NoError(b, err)
		path = filepath.Join(b.TempDir(), "games.db")
		require.NoError(b, os.WriteFile(path, data, 0o600))
	}
	addr, migrations := freeAddress(b), 0
	current := startServer(b, how, path, addr, migrations, logs)
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	l := startLoad(ctx, s, addr)
	observe := func() {
		time.Sleep(s.observed)
		require.Eventually(b, func() bool { return l.live.Load() == int64(s.streams) }, time.Minute, 10*time.Millisecond, "all streams are live")
	}
	observe()
	var quiet, worst figures
	for b.Loop() {
		l.touchAll(ctx)
		l.nextPeriod()
		time.Sleep(s.observed / 4)
		quiet.add(l.nextPeriod())

		if s.migrate {
			migrations++
		}
		old := current
		if how == byRestart {
			old.stop(b)
		}
		current = startServer(b, how, path, addr, migrations, logs)
		if how == byHandover {
			old.awaitExit(b)
		}
		observe()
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
