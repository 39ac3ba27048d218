package savepoint

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/machinelog"
	"github.com/liap-tui/savepoint/internal/mirrorqueue"
	"github.com/liap-tui/savepoint/internal/ownership"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/internal/safename"
	"github.com/liap-tui/savepoint/report"
)

// mirrors sends the latest snapshot of each machine to Options.Mirrors. It is nil if the database
// has no mirrors, and the methods that the database then calls do nothing on a nil receiver.
type mirrors struct {
	all     []*mirrorqueue.Queue
	claim   *ownership.Claim
	seal    func(ctx context.Context, machine string, snapshot []byte) ([]byte, error) // encrypts a snapshot as it is passed to the engine
	rebuilt atomic.Int64                                                               // machines that could only be rebuilt from a mirror

	mu   sync.Mutex
	owed []string // keys of purged machines that a mirror may still have; stored in noteMirrors
}

func newMirrors(o *Options, log *slog.Logger, c *ownership.Claim, seal func(context.Context, string, []byte) ([]byte, error)) *mirrors {
	if len(o.Mirrors) == 0 {
		return nil
	}
	x := &mirrors{claim: c, seal: seal}
	for i, m := range o.Mirrors {
		x.all = append(x.all, mirrorqueue.New(m, func(err error) {
			log.Warn("a mirror is failing: the database continues without it and will retry", "mirror", i, "type", fmt.Sprintf("%T", m), "error", err)
		}))
	}
	return x
}

// openMirrors starts the mirrors and queues the removal of any purged machines that they still
// have.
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
		return fmt.Errorf("%w: cannot decode the list of purged machines to remove from mirrors: %w", ErrCorrupt, err)
	}
	for _, key := range x.owed { // A machine recreated since is mirrored again with its next snapshot.
		for _, o := range x.all {
			_ = o.Remove(x.name(key)) // The note holds fewer keys than a mirror's queue can take.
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

// mirrorSource makes a mirror a source for rebuilds.
type mirrorSource struct {
	*mirrorqueue.Queue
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

// stored forwards the changes of a durable step to the mirrors. The committer calls it.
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

// wrote updates the mirrors after a durable write. If the write stores a snapshot at the machine's
// latest seq, wrote sends that snapshot to the mirrors. It removes the machine from the mirrors if
// the machine is deleted, or if the write only removes snapshots, because the mirrored snapshot may
// be one of those removed.
func (x *mirrors) wrote(w *engine.Write) {
	i := slices.IndexFunc(w.Snapshots, func(s engine.Snapshot) bool { return s.Seq == w.Seq })
	gone := w.Deleted || len(w.Drop) > 0 && len(w.Snapshots) == 0
	if i < 0 && !gone {
		return
	}
	name, value := x.name(w.Machine), []byte(nil)
	if !gone {
		var err error
		value, err = x.seal(context.Background(), w.Machine, w.Snapshots[i].Bytes)
		gone = err != nil // Without its key, the machine cannot be mirrored.
	}
	for _, o := range x.all {
		if gone {
			_ = o.Remove(name) // If the queue is full, the mirror keeps the snapshot until a purge.
		} else {
			o.Put(name, value)
		}
	}
}

// name returns the name under which the mirrors store a machine. It includes the database's
// ownership tag (see ownership.Claim), so that names from two databases never collide.
func (x *mirrors) name(key string) string { return taggedName(key, x.claim.Tag) }

// otherNames returns the names that a machine may have had in the mirrors before the database got
// its current ownership tag. First come the names with the tags of the databases that this one was
// copied from, latest first. Last comes the name without a tag, which the first release of the
// library used.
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
	removalWait = time.Second // how long Purge waits for a healthy mirror
	maxOwed     = 1000        // limit on purged machines awaiting removal from mirrors
)

// forgetInMirrors removes a locked machine from the mirrors before it is purged or redacted. If a
// mirror does not finish in time, the pending removal is stored, so that it survives a crash.
func (db *DB) forgetInMirrors(ctx context.Context, key string) error {
	x := db.mirrors
	if x == nil {
		return nil
	}
	name, removed := x.name(key), true
	for _, o := range x.all {
		if err := o.Remove(name); err != nil {
			return fmt.Errorf("nothing was removed from the database, because the machine must also be removed from a mirror: %w: repair the mirror, or open the database without it", err)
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
	if len(owed) > maxOwed {
		return fmt.Errorf("nothing was removed from the database: a mirror is failing, and the limit of %d purged machines waiting to be removed from that mirror has been reached: repair the mirror, or open the database without it", maxOwed)
	}
	return db.noteOwed(owed)
}

// stillOwed returns the keys of the purged machines that a mirror may still have. x.mu is held.
func (x *mirrors) stillOwed() []string {
	return slices.DeleteFunc(slices.Clone(x.owed), func(key string) bool {
		return !slices.ContainsFunc(x.all, func(o *mirrorqueue.Queue) bool { return o.Has(x.name(key)) })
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
		return fmt.Errorf("store the pending removals from mirrors: %w", err)
	}
	db.mirrors.owed = owed
	return nil
}

// closeMirrors waits until the mirrors have received all queued snapshots, and then stops their
// queues. It does not keep waiting for a mirror that no longer accepts data.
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
		db.log.Warn("the database was closed before its mirrors received the latest snapshots: the database itself has lost nothing, but the mirrors are out of date", "missing", left)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if owed := x.stillOwed(); len(owed) < len(x.owed) && db.writable() == nil {
		if err := db.noteOwed(owed); err != nil {
			db.log.Warn("cannot record that purged machines were removed from mirrors, so the removal will be repeated", "error", err)
		}
	}
	for _, o := range x.all {
		o.End()
	}
}

// stats returns the totals of the counters of all mirrors.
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
