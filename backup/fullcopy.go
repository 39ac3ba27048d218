package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// copier makes full copies.
type copier struct {
	backup     *service
	client     *continuous.Client
	source     engine.File
	tempParent string // the directory for temporary files
	rate       int64
	awaitLog   func(ctx context.Context, change uint64) error // returns once the log is stored up to a change
	busy       string                                         // the marker of the copy in progress; "" if there is none
	abandoned  time.Time                                      // when the upload of a manifest last ended with an unknown outcome
	latest     baseline
	checks     checkState
	pruning    pruneState

	mu     sync.Mutex
	intact map[string]bool // the chunks that were found intact (true) or corrupt (false) since the latest copy
}

func newCopier(c *service, source engine.File, tempParent string, rate int64) *copier {
	copies := &copier{
		backup:     c,
		client:     c.client.OnFailure(c.copyFailed),
		source:     source,
		tempParent: tempParent,
		rate:       rate,
		awaitLog:   c.awaitLog,
		intact:     map[string]bool{},
	}
	copies.checks = checkState{turn: int(rand.Uint32() >> 2), unwatched: c.watchEdits()}
	return copies
}

// copyFailed records why a full copy cannot be stored right now.
func (c *service) copyFailed(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stall.copyFailed(&c.stats)
	c.stats.CopyError = err.Error()
}

// removeOldCopies removes the partial full copies left by a killed process of release 0.1. That is
// safe because no other process copies a file that this process has open.
func removeOldCopies(path string) {
	dir := filepath.Dir(path)
	name := "." + filepath.Base(path) + ".savepoint-copy"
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
func (c *copier) make(ctx context.Context) error {
	b := c.backup
	began := time.Now()
	b.mu.Lock()
	requests := b.requests
	b.mu.Unlock()
	if len(requests) > 0 { // The file was re-encrypted, so the earlier copies have to expire.
		c.latest.mayHideEdit = true
	}
	if err := c.markBusy(ctx); err != nil {
		return err
	}
	report, stored, err := c.storeCopy(ctx)
	for errors.Is(err, errPruned) {
		report, stored, err = c.storeCopy(ctx)
	}
	if err != nil {
		return err // The next attempt reuses the stored chunks.
	}
	clear(c.intact)
	b.mu.Lock()
	b.copied = max(b.copied, report.Change)
	b.stats.Copies++
	b.stats.Copy = report.Time
	b.stats.Checked = report.Time
	b.stats.CopyError = ""
	for _, stored := range requests {
		close(stored)
	}
	b.requests = b.requests[len(requests):]
	if b.gapUpTo <= b.copied && len(b.requests) == 0 {
		select {
		case <-b.copyNow: // This copy satisfies a request made in the meantime.
		default:
		}
	}
	b.mu.Unlock()
	b.log.Info("stored a full copy of the database file in the continuous backup", "bytes", report.Bytes, "new", stored, "took", time.Since(began))
	c.pruning.clean = false
	c.prune(ctx, nil)
	return nil
}

// finish is called by Close, after the last change has been stored.
func (c *copier) finish(ctx context.Context) {
	c.unmarkBusy(ctx)
	c.storeUnedited(ctx)
}

// storeCopy stores a full copy, and returns how many of its bytes were new to the target.
func (c *copier) storeCopy(ctx context.Context) (report engine.BackupReport, stored int64, err error) {
	known, first, err := c.knownChunks(ctx)
	if err != nil {
		return report, 0, err
	}
	hidden, err := atomicfile.NewTempDir(c.tempParent)
	if err != nil {
		return report, 0, err
	}
	defer hidden.Remove()
	file, err := os.OpenFile(filepath.Join(hidden.Path, "chunks"), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return report, 0, err
	}
	defer file.Close()
	s := newSpool(file, continuous.ChunkSize, known)
	path := filepath.Join(hidden.Path, "copy.db")
	if report, err = c.source.Backup(ctx, path, engine.BackupOptions{Rate: c.rate, Temporary: true, Stream: s}); err != nil {
		return report, 0, err
	}
	if s.bytes == 0 && len(s.partial) == 0 { // The engine ignores Stream.
		err = s.writeFile(path)
	}
	if err == nil {
		stored, err = c.storeChunks(ctx, s)
	}
	if err != nil {
		return report, 0, err
	}
	h := continuous.CopyHeader{Object: continuous.CopyObject, Change: report.Change, Pos: report.Pos, Time: continuous.StoredTime(report.Time),
		Machines: report.Machines, Bytes: s.bytes, Chunk: int64(continuous.ChunkSize)}
	h.Edited = c.lastEdited(&h, first)
	return report, stored, c.storeManifest(ctx, &h, s.chunks)
}

// storeManifest completes a full copy by storing its manifest. It first checks that the target has
// all the copy's chunks, and waits until the log is stored up to the copy's last change.
func (c *copier) storeManifest(ctx context.Context, h *continuous.CopyHeader, chunks [][sha256.Size]byte) error {
	if err := c.awaitPrunes(ctx, chunks); err != nil {
		return err
	}
	there, err := continuous.ReadChunks(ctx, c.client)
	if err != nil {
		return err
	}
	if name := h.MissingChunk(chunks, there); name != "" {
		return fmt.Errorf("%w: the chunk %s was stored earlier, but is missing from the target now", engine.ErrCorrupt, name)
	}
	c.backup.describeEnd(h)
	manifest, err := continuous.EncodeObject(h, continuous.AppendHashes(nil, chunks))
	if err != nil {
		return err
	}
	if err := c.awaitLog(ctx, h.Change); err != nil {
		return err
	}
	if err := c.restoreStart(ctx); err != nil {
		return err
	}
	at := continuous.FullCopy{Change: h.Change, Pos: h.Pos, Time: h.Time}
	name := c.backup.writer.g.Object(at.Name())
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := c.client.Put(ctx, name, manifest); err != nil {
		if !continuous.Permanent(err) {
			c.abandoned = time.Now()
		}
		return err
	}
	c.latest = baseline{name: name, header: *h, chunks: chunks, unedited: h.Change, watched: true}
	c.backup.forgetEdits(h.Change)
	return nil
}

// knownChunks returns a map with the names of the chunks that are in the target or belong to its
// latest full copy. A chunk's value is true if it can be reused without being verified, because it
// exists and either the latest copy lists it or this process has stored or read it. Other chunks
// may have been left incomplete by a killed process. first reports that the target has no full copy
// yet.
func (c *copier) knownChunks(ctx context.Context) (known map[string]bool, first bool, err error) {
	there, err := continuous.ReadChunks(ctx, c.client)
	if err != nil {
		return nil, false, err
	}
	latest := c.latest.chunks
	if latest == nil {
		if latest, first, err = readLatestChunks(ctx, c.client); err != nil {
			return nil, false, err
		}
	}
	known = make(map[string]bool, len(there))
	for name := range there {
		known[name] = false
	}
	for _, id := range latest {
		name := continuous.ChunkName(id)
		known[name] = there[name]
	}
	for name, intact := range c.intact {
		known[name] = intact && there[name]
	}
	return known, first, nil
}

// readLatestChunks returns the chunks of the latest full copy whose manifest can be read, and
// whether the target has no copy at all.
func readLatestChunks(ctx context.Context, c *continuous.Client) (chunks [][sha256.Size]byte, none bool, err error) {
	all, err := continuous.ListGenerations(ctx, c)
	if err != nil {
		return nil, false, err
	}
	copies := copiesOf(all)
	for _, at := range slices.Backward(copies) {
		if _, chunks, err := at.g.ReadCopy(ctx, c, &at.FullCopy); err == nil || ctx.Err() != nil {
			return chunks, false, context.Cause(ctx)
		}
	}
	return nil, len(copies) == 0, nil
}

// maxDeflated is the number of new chunks above which a full copy is compressed with Snappy, which
// is faster, instead of DEFLATE.
var maxDeflated = threshold.New("backup.maxDeflated", 1024, 1)

// storeChunks uploads the chunks that the spool s has buffered, except for chunks that the target
// already has intact. It returns the number of bytes uploaded.
func (c *copier) storeChunks(ctx context.Context, s *spool) (stored int64, err error) {
	if err := s.flush(); err != nil {
		return 0, err
	}
	codec := byte(continuous.CodecDeflate)
	if len(s.kept) > maxDeflated || c.backup.Stats().Incomplete { // Speed matters more than size.
		codec = continuous.CodecSnappy
	}
	err = parallel.Each(ctx, continuous.Concurrency, len(s.kept), func(ctx context.Context, i int) error {
		chunk := s.kept[i]
		name := continuous.ChunkName(s.kept[i].id)
		_, intact := s.known[name]
		if intact {
			_, err := continuous.ReadChunk(ctx, c.client, chunk.id, int64(chunk.length))
			intact = err == nil
		}
		var object []byte
		if !intact {
			var err error
			if object, err = s.object(i, codec); err != nil {
				return err
			}
			if err := c.client.Put(ctx, name, object); err != nil {
				return err
			}
		}
		c.backup.chunkStored()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.intact[name] = true
		stored += int64(len(object))
		return nil
	})
	return stored, err
}
