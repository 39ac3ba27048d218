package bolt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/ring"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// recover replaces [backup.markAsBackup] for an engine that serves the journal's groups from
// memory, because its file was not closed and cannot be written. It opens the copy for writing,
// which stores those groups in the copy's buckets as after any crash, and then empties the copy's
// journal. The original is not changed. Like markAsBackup, recover closes b.file.
func (b *backup) recover(ctx context.Context) error {
	e := b.e
	// The page cache may have stale pages of the journal, so copy it again without the cache.
	disk := journal.NewDirectReader(e.file)
	err := b.fillJournal(ctx, e, b.file, disk)
	disk.Close()
	if err := errors.Join(err, b.file.Close()); err != nil {
		return err
	}
	o := config{
		mustExist: true, copied: true, fullCheckBytes: math.MaxInt64, adoptCopy: e.opt.adoptCopy,
		keys: e.opt.keys, noCompression: e.opt.noCompression, version: e.opt.version,
	}
	// The original was locked, so the copy is not suspected of having been made during writes.
	o.seams.isOriginal = func([]byte, *os.File) (original, known bool) { return false, false }
	c, err := openWith(b.file.Name(), o)
	if err != nil {
		return fmt.Errorf("store the journal's writes in the copy: %w", err)
	}
	if have, want := c.report.Replay.Groups, e.report.Replay.Groups; have != want {
		err = fmt.Errorf("%w: the copy's journal has %s instead of %d", engine.ErrCorrupt, plural.Count(have, "record"), want)
	} else {
		err = b.fillJournal(ctx, c, c.file, zeros{})
	}
	b.report.Pos = c.counters.Pos
	b.report.Machines = int64(c.counters.Machines)
	return errors.Join(err, c.Close())
}

// fillJournal copies the byte ranges in which e keeps journal records from src to dst.
func (b *backup) fillJournal(ctx context.Context, e *Engine, dst *os.File, src io.ReaderAt) error {
	var s ring.Ring
	if err := e.findRing(&s); err != nil {
		return err
	}
	for _, part := range s.Records() {
		for at, end := part[0], part[1]; at < end; at += int64(len(b.buf)) {
			chunk := b.buf[:min(int64(len(b.buf)), end-at)]
			_, err := src.ReadAt(chunk, at)
			if err == nil {
				_, err = b.e.opt.seams.writeCopy(dst, chunk, at)
			}
			if err := errors.Join(err, ctx.Err()); err != nil {
				return err
			}
		}
	}
	return nil
}

// zeros is an endless file of zeros.
type zeros struct{}

func (zeros) ReadAt(p []byte, _ int64) (int, error) {
	clear(p)
	return len(p), nil
}
