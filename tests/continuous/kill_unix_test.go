//go:build unix && slow

package continuous_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// killingTarget is a directory Target that kills the process at one of its calls: before the call,
// after it, or halfway through storing an object.
type killingTarget struct {
	backup.Target
	dir   string
	left  atomic.Int64 // calls until the kill
	where int
}

func die() {
	_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	select {}
}

func (k *killingTarget) call(fn func() error, half func()) error {
	if k.left.Add(-1) != 0 {
		return fn()
	}
	switch k.where % 3 {
	case 0:
		half()
	case 1:
		_ = fn()
	}
	die()
	return nil
}

func (k *killingTarget) Put(ctx context.Context, name string, data []byte) error {
	return k.call(func() error { return k.Target.Put(ctx, name, data) }, func() {
		file := filepath.Join(k.dir, name)
		_ = os.MkdirAll(filepath.Dir(file), 0o700)
		_ = os.WriteFile(file, data[:len(data)/2], 0o600) // as a store without atomic writes would leave it
	})
}

func (k *killingTarget) Delete(ctx context.Context, name string) error {
	return k.call(func() error { return k.Target.Delete(ctx, name) }, func() {})
}

func (k *killingTarget) ListPage(ctx context.Context, prefix, token string) (names []string, next string, err error) {
	err = k.call(func() (err error) { names, next, err = k.Target.ListPage(ctx, prefix, token); return err }, func() {})
	return names, next, err
}

const killVariable = "SAVEPOINT_BACKUP_KILL"

// TestKillChild is the process that TestContinuous_Kill kills. It prints "game seq" for each
// acknowledged record.
func TestKillChild(t *testing.T) {
	at, dir := os.Getenv(killVariable), os.Getenv(killVariable+"_DIR")
	if at == "" {
		t.Skip("it is run by TestContinuous_Kill")
	}
	n, err := strconv.Atoi(at)
	require.NoError(t, err)
	target := &killingTarget{Target: backup.Dir(filepath.Join(dir, "backup")), dir: filepath.Join(dir, "backup"), where: n / 3}
	target.left.Store(int64(n%40 + 1))
	g := openGames(t, filepath.Join(dir, "games.db"), savepoint.Options{Backup: backup.Options{Target: target, Every: 50 * time.Millisecond, Keep: 2, KeepFor: time.Millisecond}})
	for i := 0; ; i++ {
		head, err := g.Append(t.Context(), fmt.Sprint("game-", i%3), document.Transition{Action: "play", Update: map[string]any{"move": i}})
		require.NoError(t, err)
		fmt.Println("ack", head.ID, head.Seq)
		time.Sleep(time.Millisecond)
	}
}

// TestContinuous_Kill kills a process at each of its calls to the target in turn, always with the
// same database and backup. After each kill, the restored state must be one that the database had,
// and the next process must continue the backup.
func TestContinuous_Kill(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	target := backup.Dir(filepath.Join(dir, "backup"))
	restored, refused, rounds := 0, 0, long.N(t, 5, 120)
	first := int(long.Seed(t) % 120)
	for n := range rounds {
		child := exec.Command(os.Args[0], "-test.run", "^TestKillChild$")
		child.Env = append(os.Environ(), fmt.Sprint(killVariable, "=", first+n*7), killVariable+"_DIR="+dir)
		out, err := child.Output()
		var exit *exec.ExitError
		require.ErrorAs(t, err, &exit)
		require.Equal(t, syscall.SIGKILL, exit.Sys().(syscall.WaitStatus).Signal(), "%s %s", out, exit.Stderr)
		acked := map[string]int{}
		for line := range bytes.Lines(out) {
			var id string
			var seq int
			if _, err := fmt.Sscanf(string(line), "ack %s %d\n", &id, &seq); err == nil {
				acked[id] = seq
			}
		}
		path := filepath.Join(t.TempDir(), "restored.db")
		when := backup.Moment{}
		r, err := backup.Restore(t.Context(), target, path, when)
		if moment, ok := errors.AsType[*backup.MomentError](err); ok { // the first full copy after a gap was not complete
			refused++
			if moment.Nearest == nil {
				continue
			}
			r, err = backup.Restore(t.Context(), target, path, *moment.Nearest)
		}
		require.NoError(t, err, "%d", first+n*7)
		restored++
		requireComplete(t, path, acked, r)
	}
	t.Log(restored, "restored,", refused, "refused at first")

	g := openGames(t, filepath.Join(dir, "games.db"), savepoint.Options{Backup: backup.Options{Target: target}})
	bridge.Of(g.db).AwaitBackupAtClose()
	g.play(t, 10)
	g.stored(t)
	left, err := fakestore.List(t.Context(), target, "busy/")
	require.NoError(t, err)
	for _, name := range left {
		marker, err := target.Get(t.Context(), name)
		require.NoError(t, err)
		text, err := io.ReadAll(marker)
		require.NoError(t, errors.Join(err, marker.Close()))
		since, err := time.Parse(time.RFC3339, string(text))
		require.NoError(t, err)
		assert.Less(t, time.Until(since.Add(24*time.Hour)), 11*time.Minute, "the marker of a process that was killed expires soon")
	}
	last, _ := restore(t, target, backup.Moment{})
	assert.Equal(t, g.contents(t), contents(t, last))
}

// requireComplete checks that a restored file contains all records of each game up to its last one,
// and none that the database did not contain.
func requireComplete(t *testing.T, path string, acked map[string]int, r backup.Restored) {
	t.Helper()
	db, err := savepoint.Open(path, &savepoint.Options{ReadOnly: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	s, err := savepoint.Register(db, gamesKind())
	require.NoError(t, err)
	for head, err := range s.List(t.Context(), savepoint.ListOptions{}) {
		require.NoError(t, err)
		last := uint64(0)
		for rec, err := range s.Events(t.Context(), head.ID, savepoint.EventRange{}) {
			require.NoError(t, err)
			require.Equal(t, last+1, rec.Seq)
			last = rec.Seq
		}
		require.Equal(t, head.Seq, last)
		if n, ok := acked[head.ID]; ok {
			require.LessOrEqual(t, int(last), n+1, "%+v", r)
		}
	}
	rep, err := s.Verify(t.Context(), "game-0")
	if !errors.Is(err, savepoint.ErrNotFound) {
		require.NoError(t, err)
		require.Empty(t, rep.Divergences)
	}
}
