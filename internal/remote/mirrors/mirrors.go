// Package mirrors sends the latest snapshot of each machine to the mirrors of a database, and
// removes it from them when the machine is purged.
package mirrors

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/sys/safename"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/report"
)

// Env is what a Set needs from its database.
type Env struct {
	Notes notes.Store
	Claim *ownership.Claim
	// Seal encrypts a snapshot, given as it is passed to the engine.
	Seal     func(ctx context.Context, machine string, snapshot []byte) ([]byte, error)
	Writable func() error // returns why nothing can be written, or nil
	ReadOnly bool
	OnlyUser bool // no other database uses the mirrors
}

// A Set holds the mirrors of one database. It is nil if there are none, and the exported methods do
// nothing on a nil receiver.
type Set struct {
	env     Env
	all     []*Queue
	rebuilt atomic.Int64 // machines that could only be rebuilt from a mirror

	mu   sync.Mutex
	owed []string // keys of purged machines that a mirror may still have; stored in owedNote
}

var owedNote = notes.Declare[[]string](notes.Spec{Name: record.NoteMirrors, What: "the list of purged machines to remove from mirrors", IfCorrupt: notes.Fail})

// Open starts the mirrors and queues the removal of any purged machines that they still have.
func Open(ctx context.Context, mirrors []mirror.Mirror, env Env) (x *Set, err error) {
	if len(mirrors) == 0 {
		return nil, nil
	}
	x = &Set{env: env}
	if !env.ReadOnly {
		if x.owed, err = owedNote.Read(ctx, env.Notes); err != nil {
			return nil, err
		}
	}
	for i, m := range mirrors {
		q := newQueue(m, func(err error) {
			env.Notes.Log.Warn("a mirror is failing: the database continues without it and will retry", "mirror", i, "type", fmt.Sprintf("%T", m), "error", err)
		})
		for _, key := range x.owed { // A machine recreated since is mirrored again with its next snapshot.
			for _, name := range x.owedNames(key) {
				_ = q.Remove(name) // The note holds fewer keys than a mirror's queue can take.
			}
		}
		x.all = append(x.all, q)
	}
	if env.Claim.IsCopy() && !env.OnlyUser {
		for _, key := range x.owed {
			kind, id, _ := record.SplitMachineKey(key)
			env.Notes.Log.Warn("this file counts as a copy, so a mirror may keep the original's snapshot of a purged machine: if no other database needs it, set Options.OnlyUser (OUTSIDE_ONLY_USER=true) and repeat the purge", "kind", kind, "id", id)
		}
	}
	return x, nil
}

// owedNames returns the names under which a pending removal is carried out. The purge may be from
// before the database got its current tag, but only an only user may remove the earlier names.
func (s *Set) owedNames(key string) []string {
	if s.env.OnlyUser {
		return append([]string{s.name(key)}, s.otherNames(key)...)
	}
	return []string{s.name(key)}
}

// A Source lets a rebuild read a machine from one mirror.
type Source struct {
	queue *Queue
	of    *Set
}

// Sources returns a Source for each mirror.
func (s *Set) Sources() (all []Source) {
	if s != nil {
		for _, q := range s.all {
			all = append(all, Source{q, s})
		}
	}
	return all
}

// Name identifies the source in reports.
func (s Source) Name() string { return record.SourceMirror }

// Find returns the mirror's snapshot of a machine, whatever its seq.
func (s Source) Find(ctx context.Context, kind, id string, _ uint64) (*machinelog.Copy, error) {
	key := record.MachineKey(kind, id)
	b, err := s.queue.Get(ctx, s.of.name(key))
	for _, name := range s.of.otherNames(key) {
		if errors.Is(err, fs.ErrNotExist) {
			b, err = s.queue.Get(ctx, name)
		}
	}
	return &machinelog.Copy{Snapshot: b}, err
}

// CountRebuilt counts a machine that was rebuilt from the result of Find.
func (s Source) CountRebuilt() { s.of.rebuilt.Add(1) }

// Stored forwards durable writes to the mirrors.
func (s *Set) Stored(writes []engine.Write) {
	if s == nil {
		return
	}
	for i := range writes {
		s.forward(&writes[i])
	}
}

// forward updates the mirrors after a durable write. If the write stores a snapshot at the
// machine's latest seq, forward sends that snapshot to the mirrors. It removes the machine from the
// mirrors if the machine is deleted, or if the write only removes snapshots, because the mirrored
// snapshot may be one of those removed.
func (s *Set) forward(w *engine.Write) {
	i := slices.IndexFunc(w.Snapshots, func(snap engine.Snapshot) bool { return snap.Seq == w.Seq })
	onlyDrops := len(w.Drop) > 0 && len(w.Snapshots) == 0
	gone := w.Deleted || onlyDrops
	if i < 0 && !gone {
		return
	}
	name := s.name(w.Machine)
	var value []byte
	if !gone {
		var err error
		value, err = s.env.Seal(context.Background(), w.Machine, w.Snapshots[i].Bytes)
		gone = err != nil // Without its key, the machine cannot be mirrored.
	}
	for _, q := range s.all {
		if gone {
			_ = q.Remove(name) // If the queue is full, the mirror keeps the snapshot until a purge.
		} else {
			q.Put(name, value)
		}
	}
}

// name returns the name under which the mirrors store a machine. It includes the database's
// ownership tag (see ownership.Claim), so that names from two databases never collide.
func (s *Set) name(key string) string { return taggedName(key, s.env.Claim.Tag) }

// otherNames returns the names that a machine may have had in the mirrors before the database got
// its current ownership tag. First come the names with the tags of the databases that this one was
// copied from, latest first. Last comes the name without a tag, which the first release of the
// library used.
func (s *Set) otherNames(key string) (names []string) {
	for _, tag := range slices.Backward(s.env.Claim.Older) {
		names = append(names, taggedName(key, tag))
	}
	if s.env.Claim.Untagged {
		kind, id, _ := record.SplitMachineKey(key)
		names = append(names, safename.FirstPath(kind, id))
	}
	return names
}

func taggedName(key string, tag [4]byte) string {
	kind, id, _ := record.SplitMachineKey(key)
	return safename.Path(kind, fmt.Sprintf("%s\x00%x", id, tag))
}

const (
	removalWait = time.Second // how long Purge waits for a healthy mirror
	maxOwed     = 1000        // limit on purged machines awaiting removal from mirrors
)

// Forget removes a locked machine from the mirrors before it is purged or redacted. If a mirror
// does not finish before ctx is done or removalWait has passed, the pending removal is stored with
// the context storing, so that it survives a crash.
func (s *Set) Forget(ctx, storing context.Context, key string) error {
	if s == nil {
		return nil
	}
	name := s.name(key)
	for _, q := range s.all {
		if err := q.Remove(name); err != nil {
			return fmt.Errorf("nothing was removed from the database, because the machine must also be removed from a mirror: %w: repair the mirror, or open the database without it", err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, removalWait)
	defer cancel()
	removed := true
	for _, q := range s.all {
		if !q.Await(ctx, name) {
			removed = false
		}
	}
	if removed {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	owed := s.stillOwed()
	if !slices.Contains(owed, key) {
		owed = append(owed, key)
	}
	if len(owed) > maxOwed {
		return fmt.Errorf("nothing was removed from the database: a mirror is failing, and the limit of %d purged machines waiting to be removed from that mirror has been reached: repair the mirror, or open the database without it", maxOwed)
	}
	return s.noteOwed(storing, owed)
}

// stillOwed returns the keys of the purged machines that a mirror may still have. s.mu is held.
func (s *Set) stillOwed() []string {
	return slices.DeleteFunc(slices.Clone(s.owed), func(key string) bool {
		return !slices.ContainsFunc(s.all, func(q *Queue) bool { return slices.ContainsFunc(s.owedNames(key), q.Has) })
	})
}

// noteOwed stores the keys of the purged machines that a mirror may still have. s.mu is held.
func (s *Set) noteOwed(ctx context.Context, owed []string) error {
	if err := owedNote.Write(ctx, s.env.Notes, owed); err != nil {
		return fmt.Errorf("store the pending removals from mirrors: %w", err)
	}
	s.owed = owed
	return nil
}

// An Earlier is a snapshot that a mirror holds under a name from before the database got its
// current ownership tag.
type Earlier struct {
	Snapshot []byte // as the mirror has it; nil if it cannot be read

	queue *Queue
	name  string
}

// Earlier returns the snapshots of a machine that are mirrored under such names.
func (s *Set) Earlier(ctx context.Context, key string) (all []Earlier) {
	if s == nil {
		return nil
	}
	for _, q := range s.all {
		for _, name := range s.otherNames(key) {
			switch b, err := q.Get(ctx, name); {
			case err == nil:
				all = append(all, Earlier{b, q, name})
			case !errors.Is(err, fs.ErrNotExist):
				all = append(all, Earlier{nil, q, name})
			}
		}
	}
	return all
}

// RemoveEarlier removes snapshots from their mirrors, and waits for at most removalWait.
func RemoveEarlier(ctx context.Context, all []Earlier) error {
	ctx, cancel := context.WithTimeout(ctx, removalWait)
	defer cancel()
	for _, e := range all {
		err := e.queue.Remove(e.name)
		removed := false
		if err == nil {
			removed = e.queue.Await(ctx, e.name)
		}
		if !removed {
			return errors.Join(errors.New("a mirror still has a snapshot of the machine: repair the mirror and repeat the call"), err)
		}
	}
	return nil
}

// Close waits until the mirrors have received all queued snapshots, and then stops their queues. It
// does not keep waiting for a mirror that no longer accepts data. If the database is still
// writable then, Close stores which removals are done, with the context storing.
func (s *Set) Close(ctx, storing context.Context) {
	if s == nil {
		return
	}
	left := 0
	for _, q := range s.all {
		left += q.Flush(ctx)
	}
	if left > 0 {
		s.env.Notes.Log.Warn("the database was closed before its mirrors received the latest snapshots: the database itself has lost nothing, but the mirrors are out of date", "missing", left)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if owed := s.stillOwed(); len(owed) < len(s.owed) && s.env.Writable() == nil {
		if err := s.noteOwed(storing, owed); err != nil {
			s.env.Notes.Log.Warn("cannot record that purged machines were removed from mirrors, so the removal will be repeated", "error", err)
		}
	}
	for _, q := range s.all {
		q.End()
	}
}

// Stats returns the totals of the counters of all mirrors.
func (s *Set) Stats() (stats report.MirrorStats) {
	if s == nil {
		return stats
	}
	stats.Rebuilt = s.rebuilt.Load()
	for _, q := range s.all {
		c := q.Counts()
		stats.Waiting += c.Waiting
		stats.Stored += c.Stored
		stats.Failed += c.Failed
		stats.Dropped += c.Dropped
		if c.Err != nil {
			stats.Failing++
			stats.Error = c.Err.Error()
		}
	}
	return stats
}
