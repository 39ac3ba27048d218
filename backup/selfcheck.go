package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/run/parallel"
)

// Once per Options.Every, a continuous backup checks that its latest change can be restored. It
// lists the objects to detect missing ones. To detect corrupt ones, it reads the new part of the
// log and a sample of the chunks.

// A baseline describes the latest full copy, and what the self-checks have learned by reading back
// the log since that copy.
type baseline struct {
	name   string // of the manifest; "" until it has been read or written
	header continuous.CopyHeader
	chunks [][sha256.Size]byte

	read        map[string]uint64 // the last change that was read back, by generation
	segments    int               // the number of segments read back
	bytes       int64             // the size of the changes read back
	changed     bool              // one of those changes added a record, or may be an edit
	mayHideEdit bool              // one of those changes may be an edit that this process did not record
	watched     bool              // this process has recorded all edits that were not read back
	unedited    uint64            // this generation has no edit between the copy and this change
}

// logIsLong reports whether the log that was read back is long enough for a full copy. limit is the
// result of Options.longLog.
func (b *baseline) logIsLong(limit int64) bool {
	if !b.changed {
		limit = max(limit, maxIdleLog)
	}
	return b.segments >= maxSegments || b.bytes >= limit
}

// checkState is what a continuous backup remembers from one check to the next.
type checkState struct {
	turn      int    // counts the checks, from a random start
	unwatched uint64 // the last change before this process began to record edits
	start     []byte // the generation's start object, which a lifecycle rule may remove
	lostStart bool
}

// check runs the backup's periodic self-check, and reports whether a full copy is due. If no copy
// is due, it also prunes the backup. It returns an error if the target is unreachable.
func (c *copier) check(ctx context.Context) (due bool, err error) {
	b := c.backup
	b.mu.Lock()
	now := time.Now()
	last := b.tails.last
	b.mu.Unlock()
	if err := c.awaitLog(ctx, last); err != nil {
		return false, err
	}
	if b.Stats().Incomplete {
		return true, nil
	}
	there, err := continuous.ReadChunks(ctx, c.client)
	if err != nil {
		return false, err
	}
	c.checks.turn++
	f, ways, err := c.findRoutes(ctx, last)
	if err == nil {
		err = c.checkCopy(ctx, &ways[0], there)
	}
	if err == nil {
		c.latest.mayHideEdit = c.latest.mayHideEdit || f.rolledBack(f.Named(b.writer.g.Name), ways[0].g)
		due, err = c.checkLog(ctx, &ways[0])
	}
	if continuous.IsMissing(err) {
		c.requireRepair(err)
	}
	if err != nil || due || c.copyDue(f, ways) { // After an error, the full copy either repairs the backup or fails and reports it.
		return true, nil
	}
	b.mu.Lock()
	b.stats.Checked = now
	b.stats.CopyError = ""
	b.mu.Unlock()
	c.prune(ctx, f)
	return false, nil
}

// requireRepair makes Stats report the backup as incomplete until the next full copy is stored.
func (c *copier) requireRepair(why error) {
	b := c.backup
	b.mu.Lock()
	known := b.gapUpTo > b.copied
	b.copied = 0
	b.gapUpTo = max(b.gapUpTo, 1)
	b.mu.Unlock()
	c.latest.mayHideEdit = true // Treat it as an edit, so that Options.Keep new copies are made.
	if !known {
		b.log.Warn("a part of the continuous backup is missing or corrupt, so a full copy is being stored; check that nothing, such as a lifecycle rule of the bucket, removes its objects", "error", why)
	}
}

// findRoutes returns the routes to a change of this generation, starting with the one from the
// latest full copy. The error matches engine.ErrCorrupt if a part of that route is missing.
func (c *copier) findRoutes(ctx context.Context, change uint64) (f *finder, ways []route, err error) {
	copied := continuous.StoredTime(c.backup.Stats().Copy)
	for range 2 { // A list can miss segments that are joined while it runs.
		if f, err = newFinder(ctx, c.client); err != nil {
			return nil, nil, err
		}
		g := f.Named(c.backup.writer.g.Name)
		c.checks.lostStart = f.Starts[g] == nil && c.checks.start != nil
		ways = f.routes(destination{g: g, change: change})
		i := slices.IndexFunc(ways, func(r route) bool { return r.copy.Time.Equal(copied) })
		if i >= 0 && ways[i].complete() && !c.checks.lostStart {
			return f, ways[i:], nil
		}
	}
	return nil, nil, fmt.Errorf("%w: the latest full copy, or a part of the log since then, is missing", engine.ErrCorrupt)
}

// rememberStart reads the generation's start object and keeps it in memory, so that restoreStart
// can store it again if it is lost.
func (c *copier) rememberStart(ctx context.Context) {
	// An error is ignored: the generation's own full copies can be restored without the start
	// object.
	_ = c.client.OnFailure(nil).Read(ctx, c.backup.writer.g.Object(continuous.StartName), continuous.MaxStart, func(b []byte) error {
		_, err := continuous.DecodeObject(b, "start", new(continuous.StartHeader))
		if err == nil {
			c.checks.start = b
		}
		return err
	})
}

// restoreStart stores the generation's start object again if a check has found it missing or
// corrupt.
func (c *copier) restoreStart(ctx context.Context) error {
	if !c.checks.lostStart {
		return nil
	}
	err := c.client.Put(ctx, c.backup.writer.g.Object(continuous.StartName), c.checks.start)
	c.checks.lostStart = err != nil
	return err
}

// checkCopy checks that all chunks of a route's full copy exist, and reads a sample of them. The
// set there contains the names of all chunks in the target.
func (c *copier) checkCopy(ctx context.Context, way *route, there map[string]bool) error {
	b := &c.latest
	if b.name == "" || c.checks.turn%maxPeriods == 0 {
		h, chunks, err := way.g.ReadCopy(ctx, c.client, &way.copy)
		if err != nil {
			return err
		}
		b.name = way.g.Object(way.copy.Name())
		b.header = h
		b.chunks = chunks
	}
	if name := b.header.MissingChunk(b.chunks, there); name != "" {
		return fmt.Errorf("%s: %w", name, fs.ErrNotExist)
	}
	var all []int
	for i := range b.header.Stored(b.chunks) {
		all = append(all, i)
	}
	var sample []int
	step := c.sampleStep(len(all))
	for n := range all {
		if (n+c.checks.turn)%step == 0 {
			sample = append(sample, all[n])
		}
	}
	err := c.checkChunks(ctx, sample)
	if continuous.IsMissing(err) { // Where one chunk is corrupt, others are likely to be.
		c.requireRepair(err)
		return errors.Join(err, c.checkChunks(ctx, all))
	}
	return err
}

// sampleStep returns n such that each self-check reads every nth chunk of the full copy. After n
// checks, every chunk has been read once. An object store charges for downloads and verifies its
// own checksums, so for such a target a check reads only one chunk.
func (c *copier) sampleStep(chunks int) int {
	o := &c.backup.opt
	if _, local := o.Target.(dir); local || strings.HasPrefix(strings.ToLower(o.URL), "file:") {
		return min(chunks, maxPeriods)
	}
	return chunks
}

// checkChunks reads the chunks with the given indexes in the latest full copy. It marks those that
// are missing or corrupt, so that the next copy uploads them again.
func (c *copier) checkChunks(ctx context.Context, indexes []int) error {
	var corrupt error
	err := parallel.Each(ctx, continuous.Concurrency, len(indexes), func(ctx context.Context, n int) error {
		id := c.latest.chunks[indexes[n]]
		_, err := continuous.ReadChunk(ctx, c.client, id, c.latest.header.Length(indexes[n]))
		if !continuous.IsMissing(err) {
			return err
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.intact[continuous.ChunkName(id)] = false
		corrupt = err
		return nil
	})
	return errors.Join(corrupt, err)
}

// checkLog reads the changes of a route that no earlier check has read. It stops, and returns true,
// when the log is long enough for a full copy.
func (c *copier) checkLog(ctx context.Context, way *route) (long bool, err error) {
	info, err := os.Stat(c.backup.path)
	if err != nil {
		return true, nil
	}
	b := &c.latest
	limit := c.backup.opt.longLog(info.Size())
	if b.read == nil {
		b.read = map[string]uint64{}
	}
	b.watched = true
	for _, part := range way.log {
		own := part.g.Name == c.backup.writer.g.Name
		// accountedFor reports whether change n cannot be an edit that this process has missed.
		accountedFor := func(n uint64) bool { return n > c.checks.unwatched }
		if !own {
			unedited := sync.OnceValue(func() continuous.UneditedHeader {
				h, _ := part.g.ReadUnedited(ctx, c.client) // A failure only causes extra full copies.
				return h
			})
			accountedFor = func(n uint64) bool { return unedited().First <= n && n <= unedited().Last }
		}
		for next := max(part.first, b.read[part.g.Name]+1); next <= part.last; {
			changes, err := part.g.ReadCurrent(ctx, c.client, next)
			if err != nil {
				b.mayHideEdit = true
				return false, err
			}
			for _, change := range changes {
				if change.Number != next || next > part.last {
					continue
				}
				group := len(change.Bytes) > 0 && change.Bytes[0] == continuous.GroupChange
				rekeyed := !group && len(change.Bytes) <= 1 // A change without updates means that the file was re-encrypted.
				if rekeyed {
					b.mayHideEdit = true
				}
				if group && !b.mayHideEdit { // accountedFor may make a request.
					b.mayHideEdit = !accountedFor(next)
				}
				addedRecord := change.Pos > way.copy.Pos
				if b.mayHideEdit || addedRecord {
					b.changed = true
				}
				if group && own && !b.changed {
					b.changed = c.backup.mayHaveEdit(next, next)
				}
				if own && !b.changed {
					b.unedited = next
				}
				b.bytes += int64(len(change.Bytes)) + perChange
				b.read[part.g.Name] = next
				next++
			}
			b.segments++
			if b.logIsLong(limit) {
				// The rest of the log stays unread, and may contain an edit.
				b.mayHideEdit = b.mayHideEdit || !own || !accountedFor(next)
				return true, nil
			}
		}
	}
	return false, nil
}
