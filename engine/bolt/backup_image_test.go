//go:build slow

package bolt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// streamConfigs are the ways in which a file is written.
var streamConfigs = map[string]config{
	"journal":         {journalBytes: 256 << 10, noCompression: true},
	"growing journal": {journalBytes: 256 << 10, journalMaxBytes: 8 << 20, noCompression: true},
	"without journal": {noCompression: true},
}

// The number of machines in a file from openStreamed, and of events in each. They take about 3 MB.
const streamGames, streamEvents = 100, 20

func streamWrite(machine string) engine.Write {
	w := writeOf(machine, 0, streamEvents, 10)
	for i := range w.Events {
		w.Events[i].Bytes = append(w.Events[i].Bytes, make([]byte, 1200)...)
	}
	return w
}

// openStreamed returns an engine with streamGames machines, and counts what its backups write to
// the disk.
func openStreamed(t *testing.T, o config) (e *Engine, written *atomic.Int64) {
	written = new(atomic.Int64)
	o.seams.writeCopy = func(f *os.File, b []byte, at int64) (int, error) {
		written.Add(int64(len(b)))
		return f.WriteAt(b, at)
	}
	e, err := openWith(filepath.Join(t.TempDir(), "game.db"), o)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, e.Close()) })
	var steps []engine.Step
	for i := range streamGames {
		steps = append(steps, stepOf(streamWrite(fmt.Sprint("game-", i))))
	}
	require.NoError(t, commitSteps(e, steps...))
	return e, written
}

// readStreamed returns the contents of the machines that openStreamed created.
func readStreamed(t *testing.T, e *Engine) (all [][]string) {
	for i := range streamGames {
		items, err := readAll(e, fmt.Sprint("game-", i))
		require.NoError(t, err)
		all = append(all, items)
	}
	return all
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// streamBackup streams a backup into a new file, and calls during before each write.
func streamBackup(t *testing.T, e *Engine, during func()) (path string, rep engine.BackupReport, err error) {
	var b bytes.Buffer
	dir := t.TempDir()
	path = filepath.Join(dir, "backup.db")
	rep, err = e.Backup(t.Context(), path, engine.BackupOptions{Stream: writerFunc(func(p []byte) (int, error) {
		during()
		return b.Write(p)
	})})
	left, _ := os.ReadDir(dir)
	require.Empty(t, left, "a streamed backup leaves no file")
	if err == nil {
		assert.Empty(t, rep.Path)
		assert.EqualValues(t, b.Len(), rep.Bytes)
		require.NoError(t, os.WriteFile(path, b.Bytes(), 0o600))
	}
	return path, rep, err
}

// requireStreamed checks that a streamed backup is intact and contains the given machines.
func requireStreamed(t *testing.T, path string, want [][]string) {
	t.Helper()
	checkBolt(t, path)
	c, err := openWith(path, config{})
	require.NoError(t, err)
	defer c.Close()
	assert.True(t, c.report.Identity.Backup)
	found, err := c.Check(t.Context())
	require.NoError(t, err)
	assert.True(t, found.OK(), "%+v", found)
	require.Equal(t, want, readStreamed(t, c))
}

func checkpointAll(t *testing.T, e *Engine) {
	require.NoError(t, e.Pause(t.Context(), func() error { return nil }))
}

// TestBackupStream_WritesLittle checks that a backup of a file at rest writes a few pages, and that
// it contains neither free pages nor the journal's records.
func TestBackupStream_WritesLittle(t *testing.T) {
	t.Parallel()
	for name, o := range streamConfigs {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "journal")
			e, written := openStreamed(t, o)
			commitBolt(t, e, streamWrite("secret"))
			checkpointAll(t, e)
			commitBolt(t, e, engine.Write{Machine: "secret", Expect: streamEvents, Purge: true})
			path, rep, err := streamBackup(t, e, func() {})
			require.NoError(t, err)
			assert.Greater(t, rep.Bytes, int64(2<<20))
			assert.LessOrEqual(t, written.Load(), 10*e.handle.PageSize())
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			assert.False(t, bytes.Contains(b, []byte("of secret")))
			requireStreamed(t, path, readStreamed(t, e))
		})
	}
}

// replaceStreamed purges and recreates every machine five times, and returns the size of all pages.
func replaceStreamed(t *testing.T, e *Engine) int64 {
	var steps []engine.Step
	for i := range streamGames {
		id := fmt.Sprint("game-", i)
		steps = append(steps, stepOf(engine.Write{Machine: id, Expect: streamEvents, Purge: true}), stepOf(streamWrite(id)))
	}
	for range 5 {
		require.NoError(t, commitSteps(e, steps...))
		checkpointAll(t, e)
	}
	all, _ := e.handle.Space()
	return all
}

// TestBackupStream_Overwritten replaces every machine in the middle of a backup. The backup is
// unaffected, and the file reuses its pages as it does without a backup.
func TestBackupStream_Overwritten(t *testing.T) {
	t.Parallel()
	for name, o := range streamConfigs {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "journal")
			e, written := openStreamed(t, o)
			want := readStreamed(t, e)
			var size int64
			path, rep, err := streamBackup(t, e, sync.OnceFunc(func() { size = replaceStreamed(t, e) }))
			require.NoError(t, err)
			requireStreamed(t, path, want)
			assert.LessOrEqual(t, written.Load(), rep.Bytes, "no page is saved twice")
			if o.journalBytes == 0 { // Checkpoints in the background would make the sizes vary.
				control, _ := openStreamed(t, o)
				assert.InEpsilon(t, replaceStreamed(t, control), size, 0.1)
			}
		})
	}
}

// TestBackupStream_UnderLoad streams backups while another goroutine commits.
func TestBackupStream_UnderLoad(t *testing.T) {
	t.Parallel()
	for name, o := range streamConfigs {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "growing journal")
			e, _ := openStreamed(t, o)
			w := &transfers{e: e}
			for range long.N(t, 2, 10) {
				ctx, stop := context.WithCancel(t.Context())
				var done sync.WaitGroup
				before := w.acked[0].Load()
				done.Go(func() { w.run(ctx, t) })
				done.Go(func() {
					defer stop()
					for w.acked[0].Load() < before+200 && !t.Failed() {
						assert.NoError(t, e.Pause(ctx, func() error { return nil }))
						time.Sleep(time.Millisecond)
					}
				})
				for w.acked[0].Load() == before && !t.Failed() {
					time.Sleep(time.Millisecond)
				}
				path, rep, err := streamBackup(t, e, func() {})
				done.Wait()
				require.NoError(t, err)
				assert.Greater(t, requireBackup(t, path, rep)[0], before)
			}
		})
	}
}

// TestBackupStream_OverwrittenDuringRead overwrites a page between the decision to read it from the
// file and the read.
func TestBackupStream_OverwrittenDuringRead(t *testing.T) {
	t.Parallel()
	e, _ := openStreamed(t, config{noCompression: true})
	overlay, err := os.Create(filepath.Join(t.TempDir(), "overlay"))
	require.NoError(t, err)
	defer overlay.Close()
	m := &image{b: &backup{e: e, file: overlay}, overlay: overlay}
	require.NoError(t, m.begin(t.Context()))
	defer m.end()
	want := make([]byte, int64(m.pages.End)*m.b.size)
	_, err = m.ReadAt(want, 0)
	require.NoError(t, err)
	overwritten := false
	m.read = func(p []byte, at int64) (int, error) {
		if len(p) > len(want)/4 {
			m.read = e.file.ReadAt
			overwritten = true
			replaceStreamed(t, e)
		}
		return e.file.ReadAt(p, at)
	}
	got := make([]byte, len(want))
	_, err = m.ReadAt(got, 0)
	require.NoError(t, err)
	require.True(t, overwritten)
	assert.True(t, bytes.Equal(want, got))
}

// TestBackupStream_Vacuum starts a vacuum in the middle of a backup. It runs after the backup.
func TestBackupStream_Vacuum(t *testing.T) {
	needsReplace(t)
	t.Parallel()
	e, _ := openStreamed(t, streamConfigs["journal"])
	want := readStreamed(t, e)
	var vacuum sync.WaitGroup
	path, _, err := streamBackup(t, e, sync.OnceFunc(func() {
		commitBolt(t, e, engine.Write{Machine: "game-7", Expect: streamEvents, Purge: true})
		vacuum.Go(func() {
			_, err := e.Vacuum(t.Context(), 0)
			assert.NoError(t, err)
		})
	}))
	vacuum.Wait()
	require.NoError(t, err)
	requireStreamed(t, path, want)
	path, _, err = streamBackup(t, e, func() {})
	require.NoError(t, err)
	requireStreamed(t, path, readStreamed(t, e))
}

// TestBackupStream_Failures checks that a failed backup reports why, and does not affect writes.
func TestBackupStream_Failures(t *testing.T) {
	t.Parallel()
	e, _ := openStreamed(t, config{})
	write := e.opt.seams.writeCopy
	_, _, err := streamBackup(t, e, sync.OnceFunc(func() {
		e.opt.seams.writeCopy = func(*os.File, []byte, int64) (int, error) { return 0, syscall.ENOSPC }
		commitBolt(t, e, writeOf("game-1", streamEvents, 1))
	}))
	require.ErrorIs(t, err, engine.ErrDiskFull)
	e.opt.seams.writeCopy = write

	path := filepath.Join(t.TempDir(), "backup.db")
	_, err = e.Backup(t.Context(), path, engine.BackupOptions{Stream: writerFunc(func([]byte) (int, error) { return 0, io.ErrClosedPipe })})
	require.ErrorIs(t, err, io.ErrClosedPipe)
	ctx, cancel := context.WithCancel(t.Context())
	_, err = e.Backup(ctx, path, engine.BackupOptions{Stream: writerFunc(func(p []byte) (int, error) { cancel(); return len(p), nil })})
	require.ErrorIs(t, err, context.Canceled)
	assert.Nil(t, e.image)

	commitBolt(t, e, writeOf("game-1", streamEvents+1, 1))
	path, _, err = streamBackup(t, e, func() {})
	require.NoError(t, err)
	requireStreamed(t, path, readStreamed(t, e))
}

// TestBackupStream_Corrupt corrupts a file after it was opened, so that only the backup can notice.
// The verdict is the same as for a backup to a file.
func TestBackupStream_Corrupt(t *testing.T) {
	t.Parallel()
	text := []byte("event 15 of game-42")
	for name, test := range map[string]struct {
		corrupt func(t *testing.T, e *Engine)
		damaged int64
		err     error
	}{
		"one value": {damaged: 1, corrupt: func(t *testing.T, e *Engine) {
			require.Positive(t, damageAt(t, e.path, text, func(at int64) int64 { return at }))
		}},
		"page header": {err: engine.ErrCorrupt, corrupt: func(t *testing.T, e *Engine) {
			require.Positive(t, damageAt(t, e.path, text, func(at int64) int64 { return at - at%e.handle.PageSize() }))
		}},
		"lost value": {err: engine.ErrCorrupt, corrupt: func(t *testing.T, e *Engine) {
			require.NoError(t, e.update(func(tx *buckets.Tx) error { // The checksum is not updated.
				events := tx.Bolt.Bucket(buckets.Events)
				k, _ := events.Cursor().First()
				return events.Delete(k)
			}))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			e, _ := openStreamed(t, config{noCompression: true})
			test.corrupt(t, e)
			_, rep, err := streamBackup(t, e, func() {})
			assert.ErrorIs(t, err, test.err)
			assert.Equal(t, test.damaged, rep.Damaged)
			rep, err = e.Backup(t.Context(), e.path+".copy", engine.BackupOptions{})
			assert.ErrorIs(t, err, test.err)
			assert.Equal(t, test.damaged, rep.Damaged)
		})
	}
}

// TestBackupStream_LongValue backs up values that are longer than the buffers.
func TestBackupStream_LongValue(t *testing.T) {
	t.Parallel()
	path := sampleFile(t)
	value := bytes.Repeat([]byte("long"), backupChunk/2)
	change(t, path, func(tx *bbolt.Tx) error {
		return errors.Join(tx.Bucket(buckets.Meta).Put([]byte("long"), value), tx.Bucket(buckets.Snapshots).Put([]byte("long"), value))
	})
	e, err := openWith(path, config{})
	require.NoError(t, err)
	defer e.Close()
	want, err := e.Backup(t.Context(), path+".copy", engine.BackupOptions{})
	require.NoError(t, err)
	copied, got, err := streamBackup(t, e, func() {})
	require.NoError(t, err)
	assert.Equal(t, want.Damaged, got.Damaged)
	b, err := os.ReadFile(copied)
	require.NoError(t, err)
	assert.GreaterOrEqual(t, bytes.Count(b, value), 2)
}

// TestBackup_StalledDestination checks that writes do not wait for the disk of a backup, even if they
// free pages that the backup has yet to copy.
func TestBackup_StalledDestination(t *testing.T) {
	t.Parallel()
	for name, o := range streamConfigs {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "journal")
			e, _ := openStreamed(t, o)
			want := readStreamed(t, e)
			stalled, resumed := make(chan struct{}), make(chan struct{})
			var stall sync.Once
			var copying atomic.Bool
			e.opt.seams.writeCopy = func(f *os.File, b []byte, at int64) (int, error) {
				if len(b) > 100<<10 || copying.Load() { // The writes that begin the backup are short.
					copying.Store(true)
					stall.Do(func() { close(stalled) })
					<-resumed
				}
				return f.WriteAt(b, at)
			}
			path := filepath.Join(t.TempDir(), "backup.db")
			var running sync.WaitGroup
			running.Go(func() {
				_, err := e.Backup(t.Context(), path, engine.BackupOptions{})
				assert.NoError(t, err)
			})
			written := make(chan struct{})
			running.Go(func() {
				defer close(written)
				<-stalled
				for i := range streamGames / 10 {
					var purges []engine.Step
					for k := range 10 {
						purges = append(purges, stepOf(engine.Write{Machine: fmt.Sprint("game-", 10*i+k), Expect: streamEvents, Purge: true}))
					}
					assert.NoError(t, commitSteps(e, purges...))
					assert.NoError(t, commitSteps(e, stepOf(streamWrite(fmt.Sprint("new-", i)))))
				}
			})
			select {
			case <-written:
			case <-long.Hung(t):
				t.Error("the writes wait for the backup's disk")
			}
			close(resumed)
			running.Wait()
			requireStreamed(t, path, want)
		})
	}
}
