package bolt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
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
	"github.com/liap-tui/savepoint/internal/bolt/watch"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// grown returns an engine whose file has more free space than data, because many machines were
// purged.
func grown(t *testing.T, path string, o config) *Engine {
	t.Helper()
	e, err := openWith(path, o)
	require.NoError(t, err)
	rng := rand.New(rand.NewPCG(1, 1))
	var add, purge []engine.Step
	for i := range 200 {
		w := writeOf(fmt.Sprint("gone", i), 0, 1)
		w.Events[0].Bytes = noise(rng, 10_000)
		add = append(add, stepOf(w))
		purge = append(purge, stepOf(engine.Write{Machine: w.Machine, Expect: 1, Purge: true}))
	}
	require.NoError(t, commitSteps(e, add...))
	commitBolt(t, e, writeOf("stays", 0, 3))
	require.NoError(t, commitSteps(e, purge...))
	return e
}

// TestVacuum_UnderLoad vacuums while two-machine steps are committed, and while a Load waits in its
// callback. The file shrinks, nothing is lost, and the Load continues in the new file.
func TestVacuum_UnderLoad(t *testing.T) {
	needsReplace(t)
	t.Parallel()
	for name, o := range map[string]config{
		"journal":         {journalBytes: 1 << 20, journalMaxBytes: 8 << 20},
		"small journal":   {journalBytes: 256 << 10},
		"without journal": {},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "journal")
			dir := t.TempDir()
			path := filepath.Join(dir, "game.db")
			o.readBytes = 64 << 10
			e := grown(t, path, o)
			many := writeOf("many", 0, 1000)
			for i := range many.Events {
				many.Events[i].Bytes = noise(rand.New(rand.NewPCG(2, uint64(i))), 1000)
			}
			commitBolt(t, e, many)
			reading := make(chan struct{})
			vacuumed := make(chan struct{})
			read := make(chan uint64)
			go func() {
				next := uint64(1)
				_, err := e.Load(context.Background(), "many", engine.LoadRange{Events: true, To: engine.All}, func(it engine.Item) error {
					if next == 1 {
						close(reading)
						<-vacuumed
					}
					assert.Equal(t, many.Events[next-1].Bytes, it.Bytes)
					next++
					return it.Err
				})
				assert.NoError(t, err)
				read <- next - 1
			}()
			<-reading
			w := &transfers{e: e}
			ctx, stop := context.WithCancel(t.Context())
			var done sync.WaitGroup
			done.Go(func() { w.run(ctx, t) })
			defer done.Wait()
			defer stop()
			for range long.N(t, 1, 20) {
				r, err := e.Vacuum(t.Context(), 0)
				require.NoError(t, err)
				t.Logf("%+v", r)
			}
			close(vacuumed)
			require.EqualValues(t, 1000, <-read)
			stop()
			done.Wait()
			_, err := e.Vacuum(t.Context(), 0)
			require.NoError(t, err)
			size, err := e.Size(t.Context())
			require.NoError(t, err)
			require.Less(t, size.FileFree, size.FileBytes/10)
			require.NoError(t, e.Close())
			checkBolt(t, path)
			require.Equal(t, []string{"game.db"}, names(t, dir))
			h := requireBackup(t, path, engine.BackupReport{Pos: e.counters.Pos})
			for pair := range h {
				require.Equal(t, w.acked[pair].Load(), h[pair])
			}
		})
	}
}

func names(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// TestVacuum_Faults makes each open, commit, sync, allocation and rename fail in turn. Before the
// rename, the old file stays in use and accepts writes, and no temporary file remains. If the
// directory cannot be synced afterwards, writing stops, and the new file contains everything.
func TestVacuum_Faults(t *testing.T) {
	needsReplace(t)
	for name, o := range map[string]config{"journal": {journalBytes: 64 << 10}, "without journal": {}} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, "game.db")
			e := grown(t, path, o)
			if e.journal != nil {
				e.journal.checkpointer.stop() // it would take the vacuum's fault
			}
			var fails, calls atomic.Int64
			fails.Store(-1)
			fault := func() error {
				if calls.Add(1)-1 == fails.Load() {
					return &os.PathError{Op: "write", Path: path, Err: syscall.ENOSPC}
				}
				return nil
			}
			s := &e.opt.seams
			real := e.opt.seams
			s.syncFile = func(f *os.File) error { return errors.Join(fault(), real.syncFile(f)) }
			s.rename = func(from, to string) error {
				if err := fault(); err != nil {
					return err
				}
				return real.rename(from, to)
			}
			s.commit = func(tx *buckets.Tx) error {
				if err := fault(); err != nil {
					return errors.Join(err, tx.Rollback())
				}
				return real.commit(tx)
			}
			s.openFile = func(name string, flag int, mode os.FileMode) (*os.File, error) {
				if err := fault(); err != nil {
					return nil, err
				}
				return real.openFile(name, flag, mode)
			}
			s.journalFile = func(path string, same os.FileInfo) (journalFile, error) {
				if err := fault(); err != nil {
					return nil, err
				}
				return real.journalFile(path, same)
			}
			optional := 0
			if o.journalBytes > 0 {
				optional = 1 // the empty transaction of openJournal
			}
			n := uint64(0)
			for call := int64(0); ; n, call = n+1, call+1 {
				commitBolt(t, e, writeOf("a", n, 1))
				calls.Store(0)
				fails.Store(call)
				_, err := e.Vacuum(t.Context(), 0)
				fails.Store(-1)
				require.Equal(t, []string{"game.db"}, names(t, dir))
				if errors.Is(err, engine.ErrStopped) { // the last call is the sync of the directory
					break
				}
				if calls.Load() <= call { // it had fewer rounds than the one before: the clock decides
					require.NoError(t, err)
					call = calls.Load() - 2
					continue
				}
				if err == nil && optional > 0 {
					optional--
					continue
				}
				require.ErrorIs(t, err, engine.ErrDiskFull, "call %d", call)
			}
			require.Greater(t, n, uint64(12))
			require.ErrorIs(t, commitSteps(e, stepOf(writeOf("a", n+1, 1))), engine.ErrStopped)
			h, err := e.Load(t.Context(), "a", everything, func(it engine.Item) error { return it.Err })
			require.NoError(t, err)
			require.Equal(t, n+1, h.Seq)
			require.NoError(t, e.Close())
			e = openAt(t, path, o)
			commitBolt(t, e, writeOf("a", n+1, 1), writeOf("stays", 3, 1))
		})
	}
}

// TestVacuum_Path checks that the target of a symbolic link is replaced, with its permissions, and
// that the link stays. If the path resolves to a different file by then, that file is never
// replaced.
func TestVacuum_Path(t *testing.T) {
	needsReplace(t)
	dir := t.TempDir()
	link := filepath.Join(t.TempDir(), "link.db")
	path := filepath.Join(dir, "game.db")
	require.NoError(t, os.Symlink(path, link))
	made, err := openWith(path, config{})
	require.NoError(t, err)
	require.NoError(t, made.Close())
	require.NoError(t, os.Chmod(path, 0o640))
	require.NoError(t, os.WriteFile(vacuumName(path), []byte("of a vacuum that was killed"), 0o600))

	e := grown(t, link, config{journalBytes: 64 << 10})
	require.Equal(t, []string{"game.db"}, names(t, dir), "opening removes what is left of a vacuum")
	r, err := e.Vacuum(t.Context(), 0)
	require.NoError(t, err)
	require.Less(t, r.After, r.Before/2)
	info, err := os.Lstat(link)
	require.NoError(t, err)
	require.Equal(t, os.ModeSymlink, info.Mode().Type())
	info, err = os.Stat(path)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o640), info.Mode())
	require.Less(t, info.Size(), r.Before)
	_, err = openWith(path, config{lockTimeout: time.Millisecond})
	require.ErrorIs(t, err, engine.ErrLocked)

	require.NoError(t, os.Link(path, filepath.Join(dir, "second.db")))
	_, err = e.Vacuum(t.Context(), 0)
	require.ErrorContains(t, err, "hard links")
	require.NoError(t, os.Remove(filepath.Join(dir, "second.db")))
	commitBolt(t, e, writeOf("stays", 3, 1))

	e.opt.seams.rename = func(string, string) error { t.Error("it was replaced"); return nil }
	require.NoError(t, os.Rename(path, filepath.Join(dir, "moved.db")))
	require.NoError(t, os.WriteFile(path, []byte("somebody else's"), 0o600))
	_, err = e.Vacuum(t.Context(), 0)
	require.ErrorIs(t, err, engine.ErrStopped)
	require.ErrorContains(t, e.Close(), "is now a different file")
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "somebody else's", string(b))
}

// TestVacuum_PathTaken puts another file at the path just before the rename, when writers are
// already waiting. That file must not be replaced.
func TestVacuum_PathTaken(t *testing.T) {
	needsReplace(t)
	dir := t.TempDir()
	path := filepath.Join(dir, "game.db")
	e := grown(t, path, config{journalBytes: 64 << 10})
	taken := false
	e.opt.seams.commit = func(tx *buckets.Tx) error {
		err := tx.Commit()
		if e.writing.TryLock() {
			e.writing.Unlock()
		} else if !taken { // the last transaction of the new file
			taken = true
			err = errors.Join(err, os.Rename(path, filepath.Join(dir, "moved.db")), os.WriteFile(path, []byte("somebody else's"), 0o600))
		}
		return err
	}
	_, err := e.Vacuum(t.Context(), 0)
	require.True(t, taken)
	require.ErrorIs(t, err, engine.ErrStopped)
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "somebody else's", string(b))
	require.ErrorIs(t, e.Close(), engine.ErrStopped)
}

// TestVacuum_Refused checks that a vacuum fails on a read-only file, and on one that is closed
// before or during the vacuum.
func TestVacuum_Refused(t *testing.T) {
	needsReplace(t)
	dir := t.TempDir()
	path := filepath.Join(dir, "game.db")
	e := grown(t, path, config{journalBytes: 64 << 10})
	done := make(chan error, 1)
	go func() {
		_, err := e.Vacuum(context.Background(), 1) // a byte a second
		done <- err
	}()
	for len(names(t, dir)) == 1 {
		time.Sleep(time.Millisecond)
	}
	require.NoError(t, e.Close())
	require.Equal(t, []string{"game.db"}, names(t, dir))
	require.ErrorIs(t, <-done, engine.ErrClosed)
	_, err := e.Vacuum(t.Context(), 0)
	require.ErrorIs(t, err, engine.ErrClosed)

	e = openAt(t, path, config{readOnly: true})
	_, err = e.Vacuum(t.Context(), 0)
	require.ErrorIs(t, err, engine.ErrReadOnly)
}

// TestVacuum_Damaged checks that a corrupt value is copied unchanged, and is still reported when
// read. A file that lacks entries is rejected, because the new file would hide the loss.
func TestVacuum_Damaged(t *testing.T) {
	needsReplace(t)
	path := filepath.Join(t.TempDir(), "game.db")
	e := grown(t, path, config{journalBytes: 64 << 10})
	commitBolt(t, e, writeOf("a", 0, 3), writeOf("b", 0, 3))
	require.NoError(t, e.journal.checkpoint(nil))
	change := func(fn func(b *bbolt.Bucket) error) {
		require.NoError(t, withoutWrites(e, func() error {
			return e.handle.DB.Update(func(tx *bbolt.Tx) error { return fn(tx.Bucket(buckets.Machines)) })
		}))
		e.latest = watch.MetaPage{Path: e.path}
	}
	change(func(b *bbolt.Bucket) error {
		v := bytes.Clone(b.Get([]byte("a")))
		v[format.HeaderLen-1] ^= 1
		return b.Put([]byte("a"), v)
	})
	_, err := e.Vacuum(t.Context(), 0)
	require.NoError(t, err)
	_, err = e.Load(t.Context(), "a", everything, func(engine.Item) error { return nil })
	require.ErrorAs(t, err, new(*engine.Damage))
	_, err = e.Vacuum(t.Context(), 0)
	require.NoError(t, err)

	change(func(b *bbolt.Bucket) error { return b.Delete([]byte("b")) })
	_, err = e.Vacuum(t.Context(), 0)
	require.ErrorIs(t, err, engine.ErrCorrupt)
	require.ErrorContains(t, err, "bucket machines has")
	commitBolt(t, e, writeOf("c", 0, 1))
	require.NoError(t, e.Close())
}

// TestClose_GivesBack checks that a closed file ends at its last used page, even if a write fails
// while it is shortened. On a nearly full disk it is left unchanged.
func TestClose_GivesBack(t *testing.T) {
	for name, fails := range map[string]int{"all writes": 0, "fails at the list": 1, "fails at a meta page": 2, "fails at the other": 3} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, fails < 2)
			path := filepath.Join(t.TempDir(), "game.db")
			e, err := openWith(path, config{})
			require.NoError(t, err)
			commitBolt(t, e, writeOf("stays", 0, 3))
			big := writeOf("big", 0, 1)
			big.Events[0].Bytes = noise(rand.New(rand.NewPCG(1, 1)), 4<<20)
			commitBolt(t, e, big)
			require.NoError(t, commitSteps(e, stepOf(engine.Write{Machine: "big", Expect: 1, Purge: true})))
			before, err := os.Stat(path)
			require.NoError(t, err)
			e.opt.seams.syncFile = func(f *os.File) error {
				fails--
				if fails == 0 {
					return errJournalDisk
				}
				return f.Sync()
			}
			require.NoError(t, e.Close())
			after, err := os.Stat(path)
			require.NoError(t, err)
			if name == "all writes" {
				require.Less(t, after.Size(), before.Size()/8)
			}
			checkBolt(t, path)
			e = openAt(t, path, config{journalBytes: 64 << 10})
			require.True(t, e.report.Clean && !e.report.MetaDamaged)
			commitBolt(t, e, writeOf("stays", 3, 1))
		})
	}
}

// TestClose_PacksForATime checks that the file keeps its length and stays intact if the pages that
// follow free ones cannot be moved in time.
func TestClose_PacksForATime(t *testing.T) {
	for _, limit := range []time.Duration{0, 1} {
		path := filepath.Join(t.TempDir(), "game.db")
		e, err := openWith(path, config{packTime: limit, firstFit: true})
		require.NoError(t, err)
		big := writeOf("big", 0, 1)
		big.Events[0].Bytes = noise(rand.New(rand.NewPCG(1, 1)), 4<<20)
		commitBolt(t, e, big)
		stays := writeOf("stays", 0, 1, 1) // too large for the few pages that are free before big
		stays.Snapshots[0].Bytes = noise(rand.New(rand.NewPCG(2, 2)), 256<<10)
		commitBolt(t, e, stays)
		require.NoError(t, commitSteps(e, stepOf(engine.Write{Machine: "big", Expect: 1, Purge: true})))
		want := holds(t, e)
		require.NoError(t, e.Close())
		after, err := os.Stat(path)
		require.NoError(t, err)
		require.Equal(t, limit == 0, after.Size() < 1<<20, "%d bytes within %v", after.Size(), limit)
		checkBolt(t, path)
		e = openAt(t, path, config{})
		require.True(t, e.report.Clean)
		require.Equal(t, want, holds(t, e))
	}
}

// changeLog records what a subscriber receives.
type changeLog struct {
	opened int
	lsns   []uint64
}

func (l *changeLog) Opened(engine.Origin)      { l.opened++ }
func (l *changeLog) Committed(c engine.Change) { l.lsns = append(l.lsns, c.LSN) }

// TestVacuum_EncryptedAndSubscribed checks that an encrypted file stays encrypted, and that a
// vacuum is invisible to a subscriber: the LSNs continue without a gap, even after a crash.
func TestVacuum_EncryptedAndSubscribed(t *testing.T) {
	needsReplace(t)
	path := filepath.Join(t.TempDir(), "game.db")
	log := &changeLog{}
	o := keyed(t, 0, 1)
	o.journalBytes = 64 << 10
	o.subscriber = log
	e := grown(t, path, o)
	for seq := range uint64(6) {
		commitBolt(t, e, writeOf("a", seq, 1))
		if seq%2 == 1 {
			_, err := e.Vacuum(t.Context(), 0)
			require.NoError(t, err)
		}
	}
	commitBolt(t, e, writeOf("a", 6, 1))
	require.Equal(t, 1, log.opened)
	for i, lsn := range log.lsns[1:] {
		require.Equal(t, log.lsns[0]+uint64(i)+1, lsn)
	}
	killBolt(e)
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	require.False(t, bytes.Contains(b, []byte("event 7 of a")) || bytes.Contains(b, []byte("event 1 of a")))
	o.subscriber = nil
	e = openAt(t, path, o)
	require.EqualValues(t, 1, e.report.Replay.Groups)
	h, err := e.Load(t.Context(), "a", everything, func(it engine.Item) error { return it.Err })
	require.NoError(t, err)
	require.EqualValues(t, 7, h.Seq)
}
