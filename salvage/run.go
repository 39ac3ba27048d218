package salvage

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/liap-tui/savepoint/engine"
	_ "github.com/liap-tui/savepoint/engine/bolt" // sets boltbridge.OpenChecked
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/dictionary"
	"github.com/liap-tui/savepoint/internal/bolt/idcipher"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/newfile"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/bolt/sorter"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// salvage builds a new file from a corrupt one, in four steps.
//
//  1. The file is read once, sequentially (scan.go). The location of each intact value is
//     added to a sorter. The journal's records are converted to values too, which are written to
//     a temporary file, salvage.aside.
//  2. The root of the latest transaction is found. Values in pages that are reachable from it are
//     live, and take precedence.
//  3. The values are read in order, machine by machine (machine.go). Anything missing from
//     the live pages is taken from the other pages: freed pages hold older versions of most values,
//     and records are immutable.
//  4. The new file is opened once in the normal way, which verifies all pages and checksums and
//     completes its index.
//
// Memory use consists of the sorters, a window of the file, a few bits per page, and 100 bytes for
// each value of one machine.
type salvage struct {
	from, to string
	keyring  *format.Keyring // nil without encryption keys
	logger   *slog.Logger
	report   Report
	progress func(done, total int64) // the caller's callback; may be nil
	done     int64                   // the value last passed to progress

	file           *os.File
	survey         *pagecheck.Survey
	metas          pagecheck.Metas
	roots          map[uint64]*foundRoot // by their page
	root           *foundRoot            // the chosen root; empty if none is found
	rootMayBeStale bool                  // a transaction later than root's may exist, with intact values
	purged         uint64                // end of the last seen range of purged machine numbers; see foundPurged

	aside       *os.File
	asideWriter *bufio.Writer
	asideEnd    int64

	keys   sorter.Sorter // the machines' keys, with their numbers
	values sorter.Sorter // the machines' values
	pages  sorter.Sorter // index pages and their summaries
	named  sorter.Sorter // notes, dictionaries and eras
	heads  sorter.Sorter // the heads for the new file

	hasIndex bool // the new file has index pages of the corrupt one, and so their markers

	obsolete     map[uint64]bool // numbers of machines that were purged and created again
	lastNumber   uint64          // the highest number of a machine
	lostNumbers  []numberRange   // machine numbers whose entries in the numbers bucket are lost
	lostHeads    [][2][]byte     // key ranges [from, to) in which heads are lost; nil means unbounded
	lostEvents   []eventRange
	checkpointed uint64 // LSN up to which the journal's records are in the buckets
	counters     layout.Counters
	dictionaries dictionary.Set
	identity     *layout.Identity // of the corrupt file; nil if it is lost
	encrypted    bool             // the corrupt file lists encryption keys
	ids          *idcipher.Cipher // nil if the IDs are not hidden
	secret       func(machine string, id record.SecretID) (*record.Secret, error)
	out          bulkWriter
}

// run performs the steps that the comment on salvage lists. It fails if s.to exists, or if a
// process has s.from open for writing.
func (s *salvage) run(ctx context.Context) (err error) {
	if _, err := os.Lstat(s.to); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, fmt.Errorf("%s already exists: choose another path", s.to))
	}
	if s.file, err = os.Open(s.from); err != nil {
		return err
	}
	defer s.file.Close()
	if err := system.TryLock(s.file, false); errors.Is(err, engine.ErrLocked) {
		return fmt.Errorf("%w: stop the process that has the file open", err)
	}
	dir, _ := filepath.Split(s.to)
	if dir == "" {
		dir = "."
	}
	hidden, err := atomicfile.NewTempDir(dir)
	if err != nil {
		return err
	}
	defer hidden.Remove()
	temp := filepath.Join(hidden.Path, "salvaged.db")
	for _, t := range []*sorter.Sorter{&s.keys, &s.values, &s.pages, &s.named, &s.heads} {
		t.Dir = hidden.Path
		defer t.Close()
	}
	if s.aside, err = os.Create(filepath.Join(hidden.Path, "journal")); err != nil {
		return err
	}
	defer s.aside.Close()
	s.asideWriter = bufio.NewWriterSize(s.aside, 1<<20)
	if err := s.scan(ctx); err != nil {
		return err
	}
	if err := s.findRoot(); err != nil {
		return err
	}
	if s.lastNumber == 0 && !s.report.Tree {
		return fmt.Errorf("%w: no machines were found in the file", engine.ErrForeign)
	}
	if err := errors.Join(s.loadIDCipher(), s.loadDictionaries()); err != nil {
		return err
	}
	if err := s.write(ctx, temp); err != nil {
		return err
	}
	if err := s.finish(ctx, temp); err != nil {
		return err
	}
	if s.rootMayBeStale && !s.hasIndex {
		s.logger.Warn("the position index is lost, so readers of the feed will not get ErrCompacted for records that were compacted before the salvage; rebuild any projection that had not caught up", "file", s.from)
	}
	return s.rename(dir, temp)
}

// scan reads the corrupt file once, sequentially, and records the location of every intact value.
func (s *salvage) scan(ctx context.Context) error {
	info, err := s.file.Stat()
	if err != nil {
		return err
	}
	s.report.Bytes = info.Size()
	s.metas = pagecheck.ReadMetas(s.file)
	s.roots = map[uint64]*foundRoot{}
	scan := &salvageScan{s: s}
	s.survey = pagecheck.NewSurvey(watchedFile{s.file, s.reportProgress}, info.Size(), &s.metas, pagecheck.Seen{Prefix: format.Magic(), Entry: scan.entry, Bucket: scan.bucket, Loose: scan.loose})
	err = s.survey.Run(ctx)
	s.report.Unreadable = s.survey.Unreadable()
	return errors.Join(err, scan.err, s.asideWriter.Flush())
}

// reportProgress reports progress to the caller of File. The total is twice the size of the
// corrupt file: one half for reading it, and the other for writing the new file.
func (s *salvage) reportProgress(done int64) {
	if s.progress != nil && done > s.done {
		s.done = done
		s.progress(done, 2*s.report.Bytes)
	}
}

// watchedFile is a reader that calls seen with the offset of each read, so that progress can be
// reported.
type watchedFile struct {
	io.ReaderAt
	seen func(at int64)
}

// ReadAt implements io.ReaderAt.
func (f watchedFile) ReadAt(b []byte, at int64) (int, error) {
	f.seen(at)
	return f.ReaderAt.ReadAt(b, at)
}

// write creates the new file.
func (s *salvage) write(ctx context.Context, temp string) error {
	if err := newfile.NewCreator(s.keyring).WriteEmpty(temp, nil); err != nil {
		return err
	}
	return buckets.Guarded(func() error {
		h, err := buckets.Open(temp, buckets.Options{NoSync: true, Keys: s.keyring})
		if err != nil {
			return err
		}
		s.out.h = h
		err = s.putMachines(ctx)
		if err == nil {
			err = s.putHeads(ctx)
		}
		if err == nil {
			err = s.putNamed()
		}
		if err == nil {
			err = s.putCounters()
		}
		if err == nil {
			err = s.putPages()
		}
		return errors.Join(s.out.end(err), h.Close())
	})
}

// putMachines writes what remains of each machine to the new file.
func (s *salvage) putMachines(ctx context.Context) error {
	return eachNumber(&s.values, s.isLive, func(values []foundValue) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		for ; len(values) > 0 && values[0].part == foundPurged; values = values[1:] {
			s.purged = max(s.purged, values[0].last)
		}
		if len(values) == 0 || values[0].number == 0 {
			return nil
		}
		s.reportProgress(s.report.Bytes + int64(float64(s.report.Bytes)*float64(values[0].number)/float64(s.lastNumber)))
		m := salvagedMachine{s: s, number: values[0].number}
		return m.put(values)
	})
}

// finish opens the new file with a full check and closes it again. This verifies the file and
// completes its index.
func (s *salvage) finish(ctx context.Context, temp string) error {
	e, err := boltbridge.OpenChecked(temp, s.keyring, s.lacksKeys())
	if err != nil {
		return fmt.Errorf("the new file cannot be opened: %w", err)
	}
	found := e.OpenReport()
	stale := false
	if s.rootMayBeStale && s.hasIndex && found.Content.OK() {
		stale, err = s.indexIsStale(ctx, e)
	}
	if err = errors.Join(err, e.Close()); err == nil && stale {
		if err := s.dropIndex(temp); err != nil {
			return err
		}
		return s.finish(ctx, temp)
	}
	if err == nil && !found.Content.OK() {
		err = fmt.Errorf("%w: the new file's content differs from what was written to it: %s %s corrupt, %v", engine.ErrCorrupt, plural.Count(found.Content.Damaged, "value"), plural.Pick(found.Content.Damaged, "is", "are"), found.Content.Differs)
	}
	return err
}

// lacksKeys reports whether the file is known to be encrypted, and no keys were given.
func (s *salvage) lacksKeys() bool { return s.keyring == nil && s.encrypted }

// rename moves the new file to its final path, unless a file has appeared there in the meantime.
func (s *salvage) rename(dir, temp string) error {
	f, err := os.OpenFile(temp, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(atomicfile.SyncFile(f), f.Close()); err != nil {
		return err
	}
	err = atomicfile.InDirWith(dir, atomicfile.SyncFile, func() error { return atomicfile.Rename(temp, s.to) })
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s was created in the meantime, while the salvage was running: choose another path", s.to)
	}
	return err
}

// read returns the bytes of a value.
func (s *salvage) read(f *foundValue) ([]byte, error) {
	b := make([]byte, f.size)
	var from io.ReaderAt = s.file
	if f.lsn > 0 {
		from = s.aside
	}
	if _, err := from.ReadAt(b, f.at); err != nil {
		return nil, err
	}
	return b, nil
}
