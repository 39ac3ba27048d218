package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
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
	beside   string // the directory for temporary files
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

// make stores a full copy, and then prunes the backup.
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
	k.stats.Copy, k.stats.Checked, k.stats.CopyError = report.Time, report.Time, ""
	if k.broken <= k.copied {
		select {
		case <-k.copyNow: // this copy has what was asked for meanwhile
		default:
		}
	}
	k.mu.Unlock()
	k.log.Info("stored a full copy for the continuous backup", "bytes", report.Bytes, "new", stored, "took", time.Since(began))
	m.end(ctx)
	pruned, err := prune(ctx, m.c.telling(nil), k.opt.Keep, k.opt.KeepFor, mostPruned)
	m.logPruned(ctx, pruned, err)
	return nil
}

func (m *copier) logPruned(ctx context.Context, pruned Pruned, err error) {
	if err != nil && ctx.Err() == nil { // If Close interrupted it, the next prune finishes the work.
		m.k.log.Warn("old parts of the continuous backup were not removed", "error", err)
	} else if pruned.Copies > 0 {
		m.k.log.Info("removed old parts of the continuous backup", "report", pruned)
	}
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

// copy stores a full copy, and returns how many of its bytes were new to the target.
func (m *copier) copy(ctx context.Context) (report engine.BackupReport, stored int64, err error) {
	reread := m.nextSample()
	known, err := m.knownChunks(ctx, reread)
	if err != nil {
		return report, 0, err
	}
	hidden, err := atomicfile.NewTempDir(m.beside)
	if err != nil {
		return report, 0, err
	}
	defer hidden.Remove()
	file, err := os.OpenFile(filepath.Join(hidden.Path, "chunks"), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return report, 0, err
	}
	defer file.Close()
	defer m.k.trackTails()()
	s, path := newSpool(file, chunkSize, known), filepath.Join(hidden.Path, "copy.db")
	if report, err = m.store.Backup(ctx, path, engine.BackupOptions{Rate: m.rate, Temporary: true, Stream: s}); err != nil {
		return report, 0, err
	}
	if s.bytes == 0 && len(s.partial) == 0 { // The store ignores Stream.
		err = s.writeFile(path)
	}
	if err == nil {
		stored, err = m.storeChunks(ctx, s)
	}
	if err != nil {
		return report, 0, err
	}
	h := copyHead{Object: objectFor + "copy" + format, Change: report.Change, Pos: report.Pos, Time: storedTime(report.Time),
		Machines: report.Machines, Bytes: s.bytes, Chunk: chunkSize, Turn: reread.first}
	return report, stored, m.storeManifest(ctx, &h, s.chunks)
}

// storeManifest completes a full copy, once the target contains all its chunks and the log up to it.
func (m *copier) storeManifest(ctx context.Context, h *copyHead, chunks [][sha256.Size]byte) error {
	there, err := readChunks(ctx, m.c)
	if err != nil {
		return err
	}
	for i := range chunks {
		if name := chunkName(chunks[i]); !there[name] {
			delete(m.sure, name)
			return fmt.Errorf("%w: the target does not have %s, which was stored", engine.ErrCorrupt, name)
		}
	}
	m.k.describeEnd(h)
	manifest, err := seal(h, appendHashes(nil, chunks))
	if err != nil {
		return err
	}
	if err := m.awaitLog(ctx, h.Change); err != nil {
		return err
	}
	at := full{h.Change, h.Pos, h.Time}
	return m.c.put(ctx, m.k.writer.g.object(at.name()), manifest)
}

// knownChunks returns the chunks in the target. The value is true for those that need not be stored
// again: a full copy lists them, or this process has stored or read them. Others may have been left
// incomplete by a killed process.
//
// One corrupt chunk would ruin every copy that shares it, so a sample of the latest copy is read.
func (m *copier) knownChunks(ctx context.Context, reread sample) (map[string]bool, error) {
	known, err := readChunks(ctx, m.c)
	if err != nil {
		return nil, err
	}
	all, err := readCatalog(ctx, m.c)
	if err != nil {
		return nil, err
	}
	for name := range known {
		known[name] = m.sure[name]
	}
	var head copyHead
	var latest [][sha256.Size]byte
	for _, g := range all {
		for i := range g.copies {
			h, chunks, err := g.readCopy(ctx, m.c, &g.copies[i])
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
			if err != nil {
				continue
			}
			head, latest = h, chunks
			for _, hash := range chunks {
				name := chunkName(hash)
				if _, ok := known[name]; ok {
					known[name] = true
				}
			}
		}
	}
	var sampled []int
	seen := map[[sha256.Size]byte]bool{}
	for i, hash := range latest {
		if reread.contains(hash) && !seen[hash] {
			sampled, seen[hash] = append(sampled, i), true
		}
	}
	return known, inParallel(ctx, len(sampled), func(ctx context.Context, n int) error {
		i := sampled[n]
		if _, err := readChunk(ctx, m.c, latest[i], head.length(i)); isMissing(err) {
			m.mu.Lock()
			defer m.mu.Unlock()
			delete(known, chunkName(latest[i]))
			delete(m.sure, chunkName(latest[i]))
		}
		return nil
	})
}

// checkEvery is the number of groups into which the chunks are divided for sampling.
const checkEvery = 24

// A sample selects consecutive groups of chunks.
type sample struct{ first, groups uint64 }

func (s sample) contains(hash [sha256.Size]byte) bool {
	return (uint64(hash[0])+s.first)%checkEvery < s.groups
}

// nextSample returns the chunks that the next full copy reads back: one group for each period since
// the last copy, so that postponing copies does not reduce how often a chunk is read. A copy that
// closes a gap in the log is urgent, and reads one group.
func (m *copier) nextSample() sample {
	s := sample{first: rand.Uint64N(checkEvery), groups: 1}
	if now := m.k.Stats(); !now.Incomplete && !now.Copy.IsZero() {
		s.groups = uint64(max(1, time.Since(now.Copy)/m.k.opt.Every))
	}
	return s
}

// storeChunks stores the chunks that a spool has kept, except those that are intact in the target,
// and returns the number of bytes stored.
func (m *copier) storeChunks(ctx context.Context, s *spool) (stored int64, err error) {
	if err := s.flush(); err != nil {
		return 0, err
	}
	err = inParallel(ctx, len(s.kept), func(ctx context.Context, i int) error {
		chunk, name := s.kept[i], chunkName(s.kept[i].hash)
		_, intact := s.known[name]
		if intact {
			_, err := readChunk(ctx, m.c, chunk.hash, int64(chunk.length))
			intact = err == nil
		}
		if !intact {
			b, err := s.read(i)
			if err == nil {
				err = m.c.put(ctx, name, b)
			}
			if err != nil {
				return err
			}
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.sure[name] = true; !intact {
			stored += int64(chunk.length)
		}
		return nil
	})
	return stored, err
}
