package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/atomicfile"
)

// copier makes full copies.
type copier struct {
	k        *Continuous
	c        *client
	store    engine.Backuper
	beside   string // the directory in which the file is copied before it is read into the target
	rate     int64
	awaitLog func(ctx context.Context, change uint64) error // returns when the target has the log up to a change
	busy     string                                         // the object that says that a copy is being made; "" if there is none

	mu   sync.Mutex
	sure map[string]bool // chunks that the copies which have failed since the last one have stored, or read
}

func newCopier(k *Continuous, store engine.Backuper, beside string, rate int64) *copier {
	return &copier{k: k, c: k.c.telling(k.copyFailed), store: store, beside: beside, rate: rate, awaitLog: k.awaitLog, sure: map[string]bool{}}
}

// copyFailed notes why no full copy can be stored now.
func (k *Continuous) copyFailed(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stats.CopyError = err.Error()
}

// copyWorkers is how many chunks are stored at once.
const copyWorkers = 8

// runCopies makes full copies when they are due, until ctx ends.
func (k *Continuous) runCopies(ctx context.Context, copies *copier) {
	select {
	case <-k.started:
	case <-ctx.Done():
		return
	}
	k.mu.Lock()
	wait := k.opt.Every - time.Since(k.stats.Copy)
	if !k.writer.linked || k.stats.Copy.IsZero() || wait > k.opt.Every { // or the clock was set back
		wait = 0
	}
	k.mu.Unlock()
	for pause := shipEvery; ; {
		select {
		case <-time.After(wait):
		case <-k.copyNow:
		case <-ctx.Done():
			return
		}
		err := copies.make(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			wait, pause = k.opt.Every, shipEvery
			continue
		}
		k.log.Warn("a full copy for the continuous backup has failed: it is tried again", "error", err)
		k.copyFailed(err)
		k.mu.Lock()
		k.stats.FailedCopies++
		k.mu.Unlock()
		pause = min(2*pause, 10*longestWait)
		wait = pause
		select { // a request does not make the pause shorter
		case <-time.After(pause):
			wait = 0
		case <-ctx.Done():
			return
		}
	}
}

// removeOldCopies removes what a process of release 0.1 that was killed has left of full copies. Nobody else makes one of a file that this process has open.
func removeOldCopies(path string) {
	dir, name := filepath.Dir(path), "."+filepath.Base(path)+".savepoint-copy"
	entries, err := os.ReadDir(dir)
	if err != nil {
		return
	}
	for _, e := range entries {
		if e.Name() == name || strings.HasPrefix(e.Name(), "."+name+".savepoint-backup-") {
			_ = os.Remove(filepath.Join(dir, e.Name())) // the next start tries again
		}
	}
}

// make makes a full copy, and removes what is not kept any more.
func (m *copier) make(ctx context.Context) error {
	k := m.k
	began := time.Now()
	m.busy = fmt.Sprintf("%s%016x", busyIn, k.writer.g.opening)
	if err := m.c.put(ctx, m.busy, []byte(storedTime(began).Format(time.RFC3339))); err != nil { // before the file is copied for nothing
		return err
	}
	report, stored, err := m.copy(ctx)
	if err != nil {
		return err // the chunks that were stored stay for the next try
	}
	clear(m.sure)
	k.mu.Lock()
	k.copied = max(k.copied, report.Change)
	k.stats.Copies++
	k.stats.Copy, k.stats.CopyError = report.Time, ""
	if k.broken <= k.copied {
		select {
		case <-k.copyNow: // this copy has what was asked for meanwhile
		default:
		}
	}
	k.mu.Unlock()
	k.log.Info("stored a full copy for the continuous backup", "bytes", report.Bytes, "new", stored, "took", time.Since(began))
	m.end(ctx)
	pruned, err := prune(ctx, m.c.telling(nil), k.opt.Keep, k.opt.KeepFor, 2)
	if err != nil && ctx.Err() == nil { // If Close interrupted it, the next prune finishes the work.
		k.log.Warn("old parts of the continuous backup were not removed", "error", err)
	} else if pruned.Copies > 0 {
		k.log.Info("removed old parts of the continuous backup", "report", pruned)
	}
	return nil
}

// end notes in the target that no full copy is being made any more.
func (m *copier) end(ctx context.Context) {
	if m.busy == "" {
		return
	}
	if err := m.c.telling(nil).delete(ctx, m.busy); err != nil {
		if !errors.Is(ctx.Err(), context.Canceled) { // Otherwise Close tries again.
			m.k.log.Warn("no chunks are removed from the continuous backup until the next start, or for a day", "error", err)
		}
		return
	}
	m.busy = ""
}

// copy copies the file, stores the copy, and returns how many bytes of it were new.
func (m *copier) copy(ctx context.Context) (report engine.BackupReport, stored int64, err error) {
	hidden, err := atomicfile.NewTempDir(m.beside)
	if err != nil {
		return report, 0, err
	}
	defer hidden.Remove()
	defer m.k.trackTails()()
	path := filepath.Join(hidden.Path, "copy.db")
	if report, err = m.store.Backup(ctx, path, engine.BackupOptions{Rate: m.rate, Temporary: true}); err != nil {
		return report, 0, err
	}
	f, err := os.Open(path)
	if err != nil {
		return report, 0, err
	}
	defer f.Close()
	stored, err = m.storeCopy(ctx, f, &report)
	return report, stored, err
}

// storeCopy stores the copy that was made, and returns how many bytes of it were new.
func (m *copier) storeCopy(ctx context.Context, f io.ReaderAt, report *engine.BackupReport) (stored int64, err error) {
	known, err := m.knownChunks(ctx)
	if err != nil {
		return 0, err
	}
	h := copyHead{Object: objectFor + "copy" + format, Change: report.Change, Pos: report.Pos, Time: storedTime(report.Time),
		Machines: report.Machines, Bytes: report.Bytes, Chunk: chunkSize, Turn: rand.Uint64N(checkEvery)}
	chunks, stored, err := m.storeChunks(ctx, f, &h, known)
	if err != nil {
		return 0, err
	}
	there, err := readChunks(ctx, m.c)
	if err != nil {
		return 0, err
	}
	for i := range chunks {
		if name := chunkName(chunks[i]); !there[name] {
			delete(m.sure, name)
			return 0, fmt.Errorf("%w: the target does not have %s, which was stored", engine.ErrCorrupt, name)
		}
	}
	h.Tail = m.k.tailAfter(h.Change)
	manifest, err := seal(&h, appendHashes(nil, chunks))
	if err != nil {
		return 0, err
	}
	if err := m.awaitLog(ctx, h.Change); err != nil {
		return 0, err
	}
	at := full{h.Change, h.Pos, h.Time}
	return stored, m.c.put(ctx, m.k.writer.g.object(at.name()), manifest)
}

// knownChunks returns the chunks that the target has, true for those that a full copy names, or that this process has stored or read. Others may be half of
// what a killed process was storing.
func (m *copier) knownChunks(ctx context.Context) (map[string]bool, error) {
	there, err := readChunks(ctx, m.c)
	if err != nil {
		return nil, err
	}
	all, err := readCatalog(ctx, m.c)
	if err != nil {
		return nil, err
	}
	for name := range there {
		there[name] = m.sure[name]
	}
	for _, g := range all {
		for i := range g.copies {
			_, chunks, err := g.readCopy(ctx, m.c, &g.copies[i])
			if ctx.Err() != nil {
				return nil, err
			}
			for _, hash := range chunks { // none if the manifest is damaged
				if name := chunkName(hash); !there[name] {
					if _, ok := there[name]; ok {
						there[name] = true
					}
				}
			}
		}
	}
	return there, nil
}

// checkEvery is how many full copies it takes until each chunk that they have in common was read.
const checkEvery = 24

// sound reports whether a chunk that the target has need not be stored again. It is read if nothing says that it is whole. Of the others each full
// copy reads some: one damaged chunk would be the end of all copies that have it.
func sound(ctx context.Context, c *client, hash [sha256.Size]byte, h *copyHead, i int, known bool) bool {
	if known && (uint64(hash[0])+h.Turn)%checkEvery != 0 {
		return true
	}
	_, err := readChunk(ctx, c, hash, h.length(i))
	return err == nil || known && !isMissing(err)
}

// storeChunks stores those chunks of a file that the target does not have, and returns the hashes of all. known is what knownChunks returns.
func (m *copier) storeChunks(ctx context.Context, f io.ReaderAt, h *copyHead, known map[string]bool) (chunks [][sha256.Size]byte, stored int64, err error) {
	chunks = make([][sha256.Size]byte, (h.Bytes+h.Chunk-1)/h.Chunk)
	begun := map[string]bool{} // the file may have a chunk twice
	err = inParallel(ctx, len(chunks), func(ctx context.Context, i int) error {
		b := make([]byte, h.length(i)) // the target may keep it
		if _, err := f.ReadAt(b, int64(i)*h.Chunk); err != nil {
			return err
		}
		chunks[i] = sha256.Sum256(b)
		name := chunkName(chunks[i])
		m.mu.Lock()
		whole, there := known[name]
		again := begun[name]
		begun[name] = true
		m.mu.Unlock()
		if again {
			return nil
		}
		if !there || !sound(ctx, m.c, chunks[i], h, i, whole) {
			if err := m.c.put(ctx, name, b); err != nil {
				return err
			}
			there = false
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		if !there {
			stored += int64(len(b))
		}
		if !whole || !there {
			m.sure[name] = true
		}
		return nil
	})
	return chunks, stored, err
}
