package savepoint

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/atomicfile"
	"github.com/liap-tui/savepoint/internal/claim"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/contract"
	"github.com/liap-tui/savepoint/internal/machinelog"
	"github.com/liap-tui/savepoint/internal/outbox"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/internal/safename"
	"github.com/liap-tui/savepoint/report"
)

// BackupFile writes a copy of the database, as it is at one moment, to a file at path: everything
// that was acknowledged before the call, and each later write whole or not at all. Writes go on meanwhile; once they
// wait until what the journal holds is stored. Options.BackupRate limits how fast it copies.
//
// The copy is a database like this one: [Open] opens it, and with Options.ReadOnly it remains a
// backup. It gets its name once it is complete, checked and durable. A file at path is replaced
// only if it is a backup of this database that has not been written to. If it contains records that
// the database lacks after a rollback, or predates a salvage, it is kept under the name in
// BackupReport.Kept. After an error there is no copy, and the file at path is unchanged.
//
// Error ErrUnsupported means that the database is not in a file.
func (db *DB) BackupFile(ctx context.Context, path string) (engine.BackupReport, error) {
	b, err := db.backuper()
	if err != nil {
		return engine.BackupReport{}, err
	}
	if path == "" {
		return engine.BackupReport{}, errors.New("savepoint: backup: the path is empty: name a file")
	}
	if err := db.callbacks.CheckAlone(); err != nil {
		return engine.BackupReport{}, outwardf("backup: %w", err)
	}
	if db.writable() == nil {
		_ = db.flush(ctx) // so that the copy has the changes of Go too; the Acks of those that cannot be stored return the errors
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(db.background, func() { cancel(ErrClosed) })()
	report, err := b.Backup(ctx, path, engine.BackupOptions{Rate: db.opt.BackupRate})
	if err == nil {
		db.metrics.backup.Store(report.Time.UnixMicro())
	} else if ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", err, context.Cause(ctx))
	}
	return report, outward(err)
}

// Backup writes a copy of the database to w, as [DB.BackupFile] does. The copy is made beside the database's file first, which
// takes as much space, so that a slow w holds nothing up.
func (db *DB) Backup(ctx context.Context, w io.Writer) (engine.BackupReport, error) {
	if _, err := db.backuper(); err != nil {
		return engine.BackupReport{}, err
	}
	hidden, err := atomicfile.NewTempDir(db.dir)
	if err != nil {
		return engine.BackupReport{}, outwardf("backup: %w", err)
	}
	path := filepath.Join(hidden.Path, "backup.db")
	report, err := db.BackupFile(ctx, path)
	if err == nil {
		err = copyFile(ctx, w, path)
	}
	report.Path = ""
	return report, outward(errors.Join(err, hidden.Remove()))
}

func (db *DB) backuper() (engine.Backuper, error) {
	if db.closed.Load() {
		return nil, ErrClosed
	}
	b, ok := contract.As[engine.Backuper](db.eng)
	if !ok {
		return nil, fmt.Errorf("%w: backup: the database is not in a file", ErrUnsupported)
	}
	return b, nil
}

func copyFile(ctx context.Context, w io.Writer, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, endingReader{ctx, f})
	return errors.Join(err, f.Close())
}

// endingReader ends with its ctx.
type endingReader struct {
	ctx context.Context
	io.Reader
}

func (r endingReader) Read(b []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, context.Cause(r.ctx)
	}
	return r.Reader.Read(b)
}

// newContinuous returns what the engine of the file passes its changes to, nil if there is no continuous backup.
func (db *DB) newContinuous() engine.Subscriber {
	if o := &db.opt.Backup; db.opt.ReadOnly || o.Target == nil && o.Directory == "" {
		return nil
	}
	path := atomicfile.Abs(db.path)
	db.opt.Backup = db.opt.Backup.WithDefaults(path)
	db.continuous = backup.New(path, db.opt.Backup, db.log)
	return db.continuous
}

func (db *DB) runContinuous() { // also if the database was closed meanwhile: Close needs what Run gets
	if b, ok := contract.As[engine.Backuper](db.eng); ok && db.continuous != nil {
		db.continuous.Run(db.background, b, db.opt.BackupRate)
	}
}

// closeWaitBackup is how long Close waits for the target of a continuous backup.
const closeWaitBackup = 5 * time.Second

// closeContinuous makes the continuous backup complete, or returns an error that says so. Everything is in the file in any case.
func (db *DB) closeContinuous(ctx context.Context) error {
	if db.continuous == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, closeWaitBackup)
	defer cancel()
	err := db.continuous.Close(ctx)
	if err != nil {
		db.log.Warn("the database is closed, and its continuous backup is behind", "error", err)
	}
	return err
}

// countContinuous adds the statistics of the continuous backup. Each of its periods counts as a
// backup, also if the full copy was postponed.
func (db *DB) countContinuous(s *report.Stats) {
	if db.continuous == nil {
		return
	}
	s.Continuous = db.continuous.Stats()
	if s.Continuous.Checked.After(s.Backup) {
		s.Backup = s.Continuous.Checked
	}
}

// onRequest is the key of a context whose call may take as long as a restore of the whole database.
type onRequest struct{}

// backedUp is the continuous backup as a source of a rebuild. It restores the database to a file beside it, and so only a recovery asks it. The
// file stays for the next machine, until Close.
type backedUp struct {
	db *DB

	mu   sync.Mutex
	dir  *atomicfile.TempDir // of the restored file; nil if there is none
	made time.Time
}

// restoredFor is how long a restored file is used for further machines. Later the backup has newer records.
const restoredFor = time.Minute

// backups returns the continuous backup as a source, if there is one.
func (db *DB) backups() []source {
	if db.continuous == nil {
		return nil
	}
	b := &backedUp{db: db}
	db.tasks.Go(func() {
		<-db.background.Done()
		b.mu.Lock()
		defer b.mu.Unlock()
		b.forget()
	})
	return []source{b}
}

// Name implements source.
func (b *backedUp) Name() string { return record.SourceBackup }

// Find implements source. If the latest moment has corrupt or missing values, because the last full
// copy was made after the corruption or after a salvage, it looks at earlier moments.
func (b *backedUp) Find(ctx context.Context, kind, id string, to uint64) (c *machinelog.Copy, err error) {
	if ctx.Value(onRequest{}) == nil {
		return nil, errors.New("only Store.Recover asks the continuous backup")
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(b.db.background, func() { cancel(ErrClosed) })()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.dir != nil && time.Since(b.made) < restoredFor {
		if c, err = b.load(ctx, kind, id, to); err == nil {
			return c, nil
		}
	}
	generations, err := backup.List(ctx, b.db.opt.Backup.Target)
	var partial *machinelog.Copy
	for _, at := range timesToTry(generations) {
		if err = b.restore(ctx, at); err == nil {
			c, err = b.load(ctx, kind, id, to)
		}
		if err == nil || ctx.Err() != nil {
			return c, err
		}
		if partial == nil && errors.Is(err, errPartialCopy) {
			partial = c
		}
	}
	if partial != nil { // The rebuild may not need the missing records.
		return partial, nil
	}
	return c, err
}

// errPartialCopy accompanies a machine from a restored file that lacks some of its records.
var errPartialCopy = errors.New("records are missing from the backup")

// timesToTry returns the zero time, for the newest moment, and then backwards those of the full copies and of the logs that the next generation does
// not continue: its first full copy may be missing yet, or have the damage.
func timesToTry(generations []backup.Generation) []time.Time {
	times := []time.Time{{}}
	for i, g := range slices.Backward(generations) {
		if g.Newest != nil && i+1 < len(generations) && generations[i+1].Follows != g.Name {
			times = append(times, g.Newest.Time)
		}
		for _, at := range slices.Backward(g.Copies) {
			times = append(times, at.Time)
		}
	}
	return slices.CompactFunc(times, time.Time.Equal)
}

func (b *backedUp) restore(ctx context.Context, at time.Time) (err error) {
	b.forget()
	if b.dir, err = atomicfile.NewTempDir(b.db.dir); err != nil {
		return err
	}
	b.made = time.Now()
	_, err = b.db.continuous.Restore(ctx, filepath.Join(b.dir.Path, "backup.db"), at, b.db.opt.Encryption)
	return err
}

// load reads a machine from the restored file.
func (b *backedUp) load(ctx context.Context, kind, id string, to uint64) (c *machinelog.Copy, err error) {
	e, err := openFile(filepath.Join(b.dir.Path, "backup.db"), &Options{ReadOnly: true, Encryption: b.db.opt.Encryption}, nil)
	if err != nil {
		return nil, err
	}
	defer e.Close()
	log := machinelog.Log{Source: e, Key: keyOf(kind, id)}
	c, err = log.Copy(ctx, machinelog.NewestSnapshot(to).AndRecords(to))
	if err == nil && c.Snapshot == nil {
		err = fs.ErrNotExist
	}
	for i := range c.Records {
		if r := &c.Records[i]; err == nil && b.db.erasure != nil {
			r.Bytes, err = b.db.erasure.OpenEvent(ctx, keyOf(kind, id), r.Seq, r.Bytes)
		}
	}
	if err != nil {
		return c, err
	}
	head, err := log.Head(ctx)
	if err == nil {
		_, err = log.Walk(ctx, machinelog.NewestSnapshot(to).AndRecords(min(to, head.Seq)).Complete().Raw(), func(e *machinelog.Entry) error {
			if e.Missing() {
				return errPartialCopy
			}
			return nil
		})
	}
	return c, err
}

// forget removes the restored file.
func (b *backedUp) forget() {
	if b.dir != nil {
		_ = b.dir.Remove() // the next temporary directory beside it removes what is left
		b.dir = nil
	}
}

// mirrors bring the newest snapshot of each machine to Options.Mirrors. A database without any has none: all
// methods of nil do nothing.
type mirrors struct {
	all     []*outbox.Outbox
	claim   *claim.Claim
	seal    func(machine string, snapshot []byte) []byte // encrypts a snapshot as the engine gets it
	rebuilt atomic.Int64                                 // machines whose state only a mirror led to

	mu   sync.Mutex
	owed []string // keys of purged machines that a mirror may still have; noteMirrors has them
}

func newMirrors(o *Options, log *slog.Logger, c *claim.Claim, seal func(string, []byte) []byte) *mirrors {
	if len(o.Mirrors) == 0 {
		return nil
	}
	x := &mirrors{claim: c, seal: seal}
	for i, m := range o.Mirrors {
		x.all = append(x.all, outbox.New(m, func(err error) {
			log.Warn("a mirror fails: the database goes on without it, and tries again", "mirror", i, "type", fmt.Sprintf("%T", m), "error", err)
		}))
	}
	return x
}

// openMirrors starts the mirrors, and lets them remove what they still have of purged machines.
func (db *DB) openMirrors() error {
	x := newMirrors(&db.opt, db.log, &db.claim, db.sealSnapshot)
	db.mirrors = x
	db.sources = db.openSources()
	if x == nil || db.opt.ReadOnly {
		return nil
	}
	b, err := db.eng.Note(context.Background(), noteMirrors)
	if err != nil || b == nil {
		return err
	}
	if err := codec.Unmarshal(b, &x.owed); err != nil {
		return fmt.Errorf("%w: the note of purged machines in mirrors: %w", ErrCorrupt, err)
	}
	for _, key := range x.owed { // if it was made again since, the mirror gets its next snapshot
		for _, o := range x.all {
			_ = o.Remove(x.name(key)) // the note has fewer than fit
		}
	}
	return nil
}

// sources returns the mirrors as sources of a rebuild.
func (x *mirrors) sources() (all []source) {
	if x != nil {
		for _, o := range x.all {
			all = append(all, mirrorSource{o, x})
		}
	}
	return all
}

// mirrorSource is a mirror as a source.
type mirrorSource struct {
	*outbox.Outbox
	of *mirrors
}

// Name implements source.
func (m mirrorSource) Name() string { return record.SourceMirror }

// Find implements source.
func (m mirrorSource) Find(ctx context.Context, kind, id string, _ uint64) (*machinelog.Copy, error) {
	key := keyOf(kind, id)
	b, err := m.Get(ctx, m.of.name(key))
	for _, name := range m.of.otherNames(key) {
		if errors.Is(err, fs.ErrNotExist) {
			b, err = m.Get(ctx, name)
		}
	}
	return &machinelog.Copy{Snapshot: b}, err
}

// stored passes on what a durable step changes. The committer calls it.
func (x *mirrors) stored(s *step) {
	if x == nil {
		return
	}
	for i := range s.first {
		x.wrote(&s.first[i])
	}
	for i := range s.writes {
		x.wrote(&s.writes[i])
	}
}

// wrote passes on the snapshot of a write's newest record. A machine that is deleted leaves the mirrors, and so does a
// snapshot that may have been deleted by hand.
func (x *mirrors) wrote(w *engine.Write) {
	i := slices.IndexFunc(w.Snapshots, func(s engine.Snapshot) bool { return s.Seq == w.Seq })
	gone := w.Deleted || len(w.Drop) > 0 && len(w.Snapshots) == 0
	if i < 0 && !gone {
		return
	}
	name, value := x.name(w.Machine), []byte(nil)
	if !gone {
		value = x.seal(w.Machine, w.Snapshots[i].Bytes)
	}
	for _, o := range x.all {
		if gone {
			_ = o.Remove(name) // where too many wait the mirror keeps it, until the machine is purged
		} else {
			o.Put(name, value)
		}
	}
}

// name returns the name that mirrors have for a machine. It has the tag of the database, so that two databases never have the same name for theirs.
func (x *mirrors) name(key string) string { return taggedName(key, x.claim.Tag) }

// otherNames returns the names under which mirrors may have a machine from before the database had its tag: those that the databases gave it of which this one is a
// copy, the last one first, and that of the first released version.
func (x *mirrors) otherNames(key string) (names []string) {
	for _, tag := range slices.Backward(x.claim.Older) {
		names = append(names, taggedName(key, tag))
	}
	if x.claim.Untagged {
		kind, id, _ := splitKey(key)
		names = append(names, safename.FirstPath(kind, id))
	}
	return names
}

func taggedName(key string, tag [4]byte) string {
	kind, id, _ := splitKey(key)
	return safename.Path(kind, fmt.Sprintf("%s\x00%x", id, tag))
}

const (
	removalWait = time.Second // how long Purge waits for a mirror that does not fail
	mostOwed    = 1000        // purged machines that mirrors may have at the same time
)

// forgetInMirrors removes a held machine from the mirrors before it is purged or redacted. If one of them does not do it in time, the
// database remembers that it has to, also after a crash.
func (db *DB) forgetInMirrors(ctx context.Context, key string) error {
	x := db.mirrors
	if x == nil {
		return nil
	}
	name, removed := x.name(key), true
	for _, o := range x.all {
		if err := o.Remove(name); err != nil {
			return fmt.Errorf("nothing is removed: %w: mend it, or open the database without it", err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, removalWait)
	defer cancel()
	for _, o := range x.all {
		removed = o.Await(ctx, name) && removed
	}
	if removed {
		return nil
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	owed := append(x.stillOwed(), key)
	if len(owed) > mostOwed {
		return fmt.Errorf("nothing is removed: a mirror fails, and has %d purged machines already: mend it, or open the database without it", mostOwed)
	}
	return db.noteOwed(owed)
}

// stillOwed returns the keys of the purged machines that a mirror may still have. x.mu is held.
func (x *mirrors) stillOwed() []string {
	return slices.DeleteFunc(slices.Clone(x.owed), func(key string) bool {
		return !slices.ContainsFunc(x.all, func(o *outbox.Outbox) bool { return o.Has(x.name(key)) })
	})
}

// noteOwed stores the keys of the purged machines that a mirror may still have. x.mu is held.
func (db *DB) noteOwed(owed []string) (err error) {
	var b []byte
	if len(owed) > 0 {
		if b, err = codec.Marshal(owed); err != nil {
			return err
		}
	}
	if err := db.setNote(db.committing, noteMirrors, b); err != nil {
		return fmt.Errorf("note what a mirror has to remove: %w", err)
	}
	db.mirrors.owed = owed
	return nil
}

// closeMirrors waits until the mirrors have everything, as long as they take it, and ends their calls.
func (db *DB) closeMirrors(ctx context.Context) {
	x := db.mirrors
	if x == nil {
		return
	}
	left := 0
	for _, o := range x.all {
		left += o.Flush(ctx)
	}
	if left > 0 {
		db.log.Warn("the database is closed, and mirrors do not have its newest snapshots", "missing", left)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if owed := x.stillOwed(); len(owed) < len(x.owed) && db.writable() == nil {
		if err := db.noteOwed(owed); err != nil {
			db.log.Warn("a mirror will be asked again to remove purged machines", "error", err)
		}
	}
	for _, o := range x.all {
		o.End()
	}
}

// stats sums up the counts of all mirrors.
func (x *mirrors) stats() (s report.MirrorStats) {
	if x == nil {
		return s
	}
	s.Rebuilt = x.rebuilt.Load()
	for _, o := range x.all {
		c := o.Counts()
		s.Waiting += c.Waiting
		s.Stored += c.Stored
		s.Failed += c.Failed
		s.Dropped += c.Dropped
		if c.Err != nil {
			s.Failing++
			s.Error = c.Err.Error()
		}
	}
	return s
}
