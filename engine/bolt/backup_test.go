package bolt

import (
	"bytes"
	"context"
	"encoding/binary"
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

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// transfers writes to pairs of machines until ctx is done. Each step adds one record to both
// machines of a pair, so they have the same seq in a consistent copy. acked holds the acknowledged
// seqs.
type transfers struct {
	e     *Engine
	acked [8]atomic.Uint64
}

func (tr *transfers) run(ctx context.Context, t *testing.T) {
	payload := make([]byte, 600)
	for ctx.Err() == nil {
		var steps []engine.Step
		for pair := range tr.acked {
			var s engine.Step
			for _, side := range "ab" {
				seq := tr.acked[pair].Load()
				binary.BigEndian.PutUint64(payload, seq+1)
				s.Writes = append(s.Writes, engine.Write{Machine: fmt.Sprint(pair, string(side)), Kind: 1, Expect: seq, Seq: seq + 1,
					Head: payload[:20], Events: []engine.Event{{Bytes: append([]byte(nil), payload...)}}})
			}
			steps = append(steps, s)
		}
		out := make([]engine.Result, len(steps))
		if !assert.NoError(t, tr.e.Commit(context.Background(), steps, out)) {
			return
		}
		for pair := range tr.acked {
			if !assert.NoError(t, out[pair].Err) {
				return
			}
			tr.acked[pair].Add(1)
		}
	}
}

// TestBackup_UnderLoad takes backups while two-machine steps are committed. Every backup must open,
// contain everything that was acknowledged before it began, and show both machines of each pair at
// the same point in time.
func TestBackup_UnderLoad(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]config{
		"journal":         {journalBytes: 1 << 20, journalMaxBytes: 8 << 20},
		"small journal":   {journalBytes: 256 << 10},
		"without journal": {},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "journal")
			dir := t.TempDir()
			e, err := openWith(filepath.Join(dir, "game.db"), o)
			require.NoError(t, err)
			w := &transfers{e: e}
			ctx, stop := context.WithCancel(t.Context())
			var done sync.WaitGroup
			done.Go(func() { w.run(ctx, t) })
			path := filepath.Join(dir, "backup.db")
			for n := range long.N(t, long.Pick(2, 5), 100) {
				time.Sleep(20 * time.Millisecond)
				var before [8]uint64
				for pair := range before {
					before[pair] = w.acked[pair].Load()
				}
				rep, err := e.Backup(t.Context(), path, engine.BackupOptions{Rate: int64(n%5) * 200 << 20, Temporary: n%2 == 1})
				require.NoError(t, err)
				assert.Positive(t, rep.Bytes)
				copied := requireBackup(t, path, rep)
				for pair := range before {
					assert.GreaterOrEqual(t, copied[pair], before[pair], "pair %d", pair)
				}
			}
			stop()
			done.Wait()
			require.NoError(t, e.Close())
			checkBolt(t, path)
			entries, err := os.ReadDir(dir)
			require.NoError(t, err)
			assert.Len(t, entries, 2, "no temporary file is left")
		})
	}
}

// requireBackup opens a backup for reading and returns the seq of each pair.
func requireBackup(t *testing.T, path string, rep engine.BackupReport) (seqs [8]uint64) {
	t.Helper()
	c, err := openWith(path, config{readOnly: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	assert.True(t, c.report.Clean)
	h, err := c.History(t.Context())
	require.NoError(t, err)
	assert.Equal(t, rep.Pos, h.Last)
	for pair := range seqs {
		for _, side := range "ab" {
			next := uint64(1)
			head, err := c.Load(t.Context(), fmt.Sprint(pair, string(side)), engine.LoadRange{Events: true, To: engine.All}, func(it engine.Item) error {
				if it.Err != nil || it.Seq != next || binary.BigEndian.Uint64(it.Bytes) != next {
					return fmt.Errorf("pair %d, in the place of record %d: %+v", pair, next, it)
				}
				next++
				return nil
			})
			require.NoError(t, err)
			require.Equal(t, head.Seq+1, next)
			if side == 'b' {
				require.Equal(t, seqs[pair], head.Seq, "both machines of a pair are from the same point in time")
			}
			seqs[pair] = head.Seq
		}
	}
	return seqs
}

// TestBackup_Target checks that a backup replaces only an older backup of the same file, and that
// the destination is unchanged after an error.
func TestBackup_Target(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "game.db")
	e, err := openWith(path, config{journalBytes: 1 << 20})
	require.NoError(t, err)
	commitBolt(t, e, engine.Write{Machine: "a", Seq: 1, Events: []engine.Event{{Bytes: []byte("one")}}})
	target := filepath.Join(dir, "backup.db")
	back := func(to string) error { _, err := e.Backup(t.Context(), to, engine.BackupOptions{}); return err }
	require.NoError(t, back(target))
	require.NoError(t, back(target))

	other, err := openWith(filepath.Join(dir, "other.db"), config{})
	require.NoError(t, err)
	require.ErrorContains(t, back(other.path), "is open")
	_, err = other.Backup(t.Context(), target, engine.BackupOptions{})
	require.ErrorContains(t, err, "not a backup of this database")
	require.NoError(t, other.Close())
	require.NoError(t, os.WriteFile(filepath.Join(dir, "text"), []byte("a text"), 0o600))
	link := filepath.Join(dir, "link")
	require.NoError(t, os.Symlink(path, link))
	for to, says := range map[string]string{
		other.path:                      "not a backup of this database",
		filepath.Join(dir, "text"):      "not a backup of this database",
		dir:                             "not a backup of this database",
		path:                            "the database file itself",
		link:                            "the database file itself",
		filepath.Join(dir, "none", "x"): "no such file",
	} {
		require.ErrorContains(t, back(to), says)
	}
	used, err := openWith(target, config{}) // the backup is now used as a database
	require.NoError(t, err)
	commitBolt(t, used, engine.Write{Machine: "b", Seq: 1, Events: []engine.Event{{Bytes: []byte("theirs")}}})
	require.NoError(t, used.Close())
	require.ErrorContains(t, back(target), "not a backup of this database")
	checkBolt(t, target)

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = e.Backup(ended, filepath.Join(dir, "never.db"), engine.BackupOptions{})
	require.ErrorIs(t, err, context.Canceled)
	require.NoError(t, e.Close())
	require.ErrorIs(t, back(filepath.Join(dir, "never.db")), engine.ErrClosed)
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Len(t, entries, 5)
}

// TestBackup_Faults makes each open, write, sync, rename and allocation of a backup fail in turn,
// once or permanently. The previous backup must survive, no other file may remain, and writes must
// continue.
func TestBackup_Faults(t *testing.T) {
	for _, forever := range []bool{false, true} {
		dir := t.TempDir()
		var mu sync.Mutex
		fails := -1
		calls := 0
		fault := func() error {
			mu.Lock()
			defer mu.Unlock()
			call := calls
			calls++
			if fails < 0 {
				return nil
			}
			keepsFailing := forever && call > fails
			if call == fails || keepsFailing {
				return syscall.ENOSPC
			}
			return nil
		}
		e, err := openWith(filepath.Join(dir, "game.db"), config{journalBytes: 1 << 20})
		require.NoError(t, err)
		target := filepath.Join(dir, "backup.db")
		_, err = e.Backup(t.Context(), target, engine.BackupOptions{})
		require.NoError(t, err)
		before, err := os.ReadFile(target)
		require.NoError(t, err)
		real := e.opt.seams
		e.opt.seams.syncFile = func(f *os.File) error { return errors.Join(fault(), real.syncFile(f)) }
		e.opt.seams.writeCopy = func(f *os.File, b []byte, at int64) (int, error) {
			if err := fault(); err != nil {
				n, _ := real.writeCopy(f, b[:len(b)/2], at)
				return n, err
			}
			return real.writeCopy(f, b, at)
		}
		e.opt.seams.rename = func(from, to string) error {
			if err := fault(); err != nil {
				return err
			}
			return real.rename(from, to)
		}
		e.opt.seams.openFile = func(name string, flag int, mode os.FileMode) (*os.File, error) {
			if err := fault(); err != nil {
				return nil, err
			}
			return real.openFile(name, flag, mode)
		}
		for n := uint64(0); ; n++ {
			commitBolt(t, e, engine.Write{Machine: "a", Expect: n, Seq: n + 1, Events: []engine.Event{{Bytes: []byte("one")}}})
			fails = int(n)
			calls = 0
			_, err = e.Backup(t.Context(), target, engine.BackupOptions{})
			fails = -1
			if err == nil {
				require.GreaterOrEqual(t, n, uint64(6))
				break
			}
			require.ErrorIs(t, err, engine.ErrDiskFull)
			if now, err := os.ReadFile(target); assert.NoError(t, err) && !bytes.Equal(before, now) { // the sync of the directory failed, after the rename
				before = now
				checkBolt(t, target)
			}
			entries, err := os.ReadDir(dir)
			require.NoError(t, err)
			require.Len(t, entries, 2, "fault %d", n)
		}
		require.NoError(t, e.Close())
	}
}

// TestBackup_Killed kills a process that takes backups repeatedly while it writes. The destination
// must always be an intact backup.
func TestBackup_Killed(t *testing.T) {
	if dir := os.Getenv("SAVEPOINT_BACKUPS"); dir != "" {
		e, err := openWith(filepath.Join(dir, "game.db"), config{journalBytes: 256 << 10, lockTimeout: time.Minute})
		require.NoError(t, err)
		w := &transfers{e: e}
		for pair := range w.acked {
			h, err := e.Load(t.Context(), fmt.Sprint(pair, "a"), engine.LoadRange{}, nil)
			require.NoError(t, err)
			w.acked[pair].Store(h.Seq)
		}
		go w.run(t.Context(), t)
		for {
			_, err := e.Backup(t.Context(), filepath.Join(dir, "backup.db"), engine.BackupOptions{})
			require.NoError(t, err)
			fmt.Println("made")
		}
	}
	dir := t.TempDir()
	for n := range long.N(t, 3, 100) {
		child := long.Self("-test.run=^TestBackup_Killed$")
		child.Env = append(os.Environ(), "SAVEPOINT_BACKUPS="+dir)
		out, err := child.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, child.Start())
		_, err = io.ReadFull(out, make([]byte, 5))
		require.NoError(t, err)
		time.Sleep(time.Duration(n*37%100) * time.Millisecond)
		require.NoError(t, child.Process.Kill())
		_ = child.Wait() // it was killed
		path := filepath.Join(dir, "backup.db")
		c, err := openWith(path, config{readOnly: true})
		require.NoError(t, err)
		rep := engine.BackupReport{Pos: c.counters.Pos}
		require.NoError(t, c.Close())
		requireBackup(t, path, rep)
	}
}
