package savepoint

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// compacted returns the error for a read of records at or before base, where the log starts.
func (l storedLog) compacted(ctx context.Context, base uint64) error {
	return fmt.Errorf("%w: the log starts after record %d%s", ErrCompacted, base, l.unarchiveAdvice(ctx, base))
}

// unarchiveAdvice returns the end of an error about the records up to base. It is empty unless they
// may be in an archive.
func (l storedLog) unarchiveAdvice(ctx context.Context, base uint64) string {
	const remedy = `bring them back with Store.Unarchive or the command "compact -undo"`
	s, err := l.Snapshot(ctx, base)
	baseUnknown := err != nil || s == nil
	switch {
	case baseUnknown, s.Removed == record.Unmarked && s.OwnReason() == record.SnapshotCompacted:
		return "; if earlier records are archived, " + remedy
	case s.Removed == record.Archived:
		return "; earlier records are archived: " + remedy
	}
	return ""
}

// restoreItems is how many of the engine's Limits.MaxItems must be left for items other than
// records, such as snapshots and the head, in the step that restores an archived segment.
const restoreItems = 4

// fitsRestore is like fits, for a write that restores records. An engine that stores them in blocks
// accepts more than Limits.MaxItems, and has a method that checks such a write.
func (db *DB) fitsRestore(w *engine.Write) error {
	if e, ok := contract.As[interface{ CheckLimits(*engine.Step) error }](db.eng); ok {
		return e.CheckLimits(&engine.Step{Writes: []engine.Write{*w}})
	}
	return db.fits(w, bytesOf(w))
}

// unarchive implements [Store.Unarchive].
func (db *DB) unarchive(ctx context.Context, k *kind, id string) (*report.Compact, error) {
	start := time.Now()
	rep := &report.Compact{Kind: k.name, ID: id}
	u := unarchiver{db: db, kind: k, id: id, rep: rep}
	err := u.run(ctx)
	rep.Took = time.Since(start)
	if err != nil {
		return rep, outwardf("unarchive %s %.60q: %w", k.name, id, err)
	}
	return rep, nil
}

// An unarchiver restores the archived segments of one machine.
type unarchiver struct {
	db   *DB
	kind *kind
	id   string
	rep  *report.Compact // counts what has been restored
}

// run restores segments until the archive has no older one.
func (u *unarchiver) run(ctx context.Context) error {
	db := u.db
	if db.closed.Load() {
		return ErrClosed
	}
	if err := db.writable(); err != nil {
		return err
	}
	if db.opt.Archive == nil {
		return fmt.Errorf("%w: set Options.Archive", ErrUnsupported)
	}
	db.retainer.Spare(u.kind.keyOf(u.id))
	for more := true; more; {
		if err := retryRewritten(ctx, func() (err error) {
			more, err = u.next(ctx)
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// next restores the segment that ends at the base of the log, and reports whether there was one.
func (u *unarchiver) next(ctx context.Context) (bool, error) {
	log := u.db.logOf(u.kind, u.id)
	seen, base, err := u.base(ctx)
	if err != nil || base == nil {
		return false, log.explain(ctx, seen, err)
	}
	s, err := u.get(ctx, base)
	if err = log.explain(ctx, seen, err); errors.Is(err, ErrNotFound) && u.rep.Segments > 0 {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if feed, ok := contract.As[engine.Feeder](u.db.eng); ok {
		if err := u.db.projections.ReportPassed(ctx, feed, u.kind.name, u.id, s.Records); err != nil {
			return false, err
		}
	}
	if u.rep.Segments == 0 { // The segments stay in the archive.
		if err := u.db.rememberArchived(ctx, u.kind, u.id); err != nil {
			return false, err
		}
	}
	return true, u.putBack(ctx, seen, base, s)
}

// base returns the current logVersion of the machine and the snapshot with which its log starts.
// The snapshot is nil if the log is complete, that is, if it starts with record 1.
func (u *unarchiver) base(ctx context.Context) (seen logVersion, base *record.Snapshot, err error) {
	db := u.db
	if _, err := db.awaitDurable(ctx, u.kind, u.id); err != nil {
		return seen, nil, err
	}
	log := db.logOf(u.kind, u.id)
	head, h, err := log.readHead(ctx)
	if err != nil {
		return seen, nil, err
	}
	seen = versionOf(&head, &h)
	u.rep.Base = h.Base
	if h.Base == 0 {
		return seen, nil, nil
	}
	base, err = log.base(ctx, h.Base)
	return seen, base, err
}

// get fetches the segment that ends at base from the archive. If there is none, the error matches
// ErrNotFound. A panic in the archive is converted to an error.
func (u *unarchiver) get(ctx context.Context, base *record.Snapshot) (s *archive.Segment, err error) {
	defer guard("Archive.Get", &err)
	defer func() {
		if err == nil {
			err = u.db.openSegment(ctx, s)
		}
	}()
	s, err = u.db.opt.Archive.Get(ctx, u.kind.stored, u.id, base.Seq, fmt.Sprintf("%x", base.Digest))
	switch {
	case errors.Is(err, archive.ErrNotFound):
		err = fmt.Errorf("%w: %w", ErrNotFound, err)
	case err == nil && s == nil:
		err = errors.New("Archive.Get returned neither a segment nor an error")
	}
	return s, err
}

// putBack stores the records of segment s in the log again, in front of the current base. The log
// then starts where the segment starts.
func (u *unarchiver) putBack(ctx context.Context, seen logVersion, base *record.Snapshot, s *archive.Segment) error {
	log := u.db.logOf(u.kind, u.id)
	ack := newAck(opUnarchive, time.Now())
	size := int64(0)
	queue := func(ctx context.Context, m *machine) (*Ack, error) {
		head, h, err := log.readHead(ctx)
		if err != nil {
			return nil, err
		}
		if err := seen.check(&head, &h); err != nil {
			return nil, err
		}
		w := writeRewritten(&head, h.Digest, h.Digest)
		ctx = context.WithoutCancel(ctx) // The segment is in memory, so any error below means that it is corrupt.
		if w.Restore, size, err = log.restorable(ctx, s.Records); err == nil {
			err = checkSegment(ctx, log, s, base, h.Gaps)
		}
		if err != nil {
			return nil, fmt.Errorf("%w: archive segment %d to %d: %w", ErrCorrupt, s.After, s.To, err)
		}
		loose := *base
		if now, err := log.Snapshot(ctx, base.Seq); err != nil {
			return nil, err
		} else if now != nil { // It may have been tagged since.
			loose = *now
		}
		loose.Pinned = false
		w.Snapshots = []engine.Snapshot{{Seq: s.After, Bytes: s.Base}, {Seq: loose.Seq, Bytes: loose.Append(nil, m.key)}}
		h.Base = s.After
		h.Bytes += uint64(size)
		if err := u.db.fitsRestore(&w); err != nil {
			return nil, err
		}
		return u.db.pushHead(m, &h, w, ack), nil
	}
	return u.db.rewrite(ctx, u.kind.at(u.id), rewriting{queue: queue, durable: func(*machine) {
		u.rep.Base = s.After
		u.rep.Segments++
		u.rep.Records += len(s.Records)
		u.rep.Bytes += size
	}})
}

// checkSegment verifies that s is the segment that ends at the base of the log. The only records
// that may be missing are those that a recovery discarded.
func checkSegment(ctx context.Context, log storedLog, s *archive.Segment, base *record.Snapshot, gaps record.Gaps) error {
	var before record.Snapshot
	if err := before.Parse(s.Base, log.Key); err != nil {
		return err
	}
	requested := s.Kind == log.kind.stored && s.ID == log.id && s.To == base.Seq
	consistent := before.Seq == s.After && s.After < s.To
	if !requested || !consistent {
		return fmt.Errorf("the archive returned the wrong segment, or an inconsistent one: segment %d to %d of %s %q, whose starting snapshot is at record %d", s.After, s.To, s.Kind, s.ID, before.Seq)
	}
	var r replay
	r.chainFrom(s.After, before.Digest) // The segment may also hold records from before s.After, left by a change of strategy.
	if err := r.run(ctx, log.in(&machinelog.Copy{Records: s.Records}), r.upTo(engine.All).Gaps(gaps).Raw(), r.pass); err != nil {
		return err
	}
	end := s.After
	if n := len(s.Records); n > 0 {
		end = s.Records[n-1].Seq
	}
	statesOtherDigest := s.Digest != fmt.Sprintf("%x", base.Digest)
	recordsDiffer := r.chained && r.chain.At() != base.Digest
	if statesOtherDigest || end != s.To || recordsDiffer {
		return fmt.Errorf("the segment's records end at %d with digest %x, but should end at %d with digest %x", end, r.chain.At(), s.To, base.Digest)
	}
	return nil
}

// archives reports whether compaction may store the records that it removes in Options.Archive.
func (o *Options) archives() bool { return o.Archive != nil && !o.onlyExisting }

// deleteSegments calls a.Delete and converts a panic to an error.
func deleteSegments(ctx context.Context, a archive.Deleter, kind, id string) (err error) {
	defer guard("Archive.Delete", &err)
	return a.Delete(ctx, kind, id)
}

// listSegments calls l.Segments and converts a panic to an error.
func listSegments(ctx context.Context, l archive.Lister, kind, id string) (all []archive.Segment, err error) {
	defer guard("Archive.Segments", &err)
	return l.Segments(ctx, kind, id)
}

// deleteSegment calls l.DeleteSegment and converts a panic to an error.
func deleteSegment(ctx context.Context, l archive.Lister, s *archive.Segment) (err error) {
	defer guard("Archive.DeleteSegment", &err)
	return l.DeleteSegment(ctx, s)
}

// putSegment calls a.Put and converts a panic to an error.
func putSegment(ctx context.Context, a archive.Archive, s *archive.Segment) (err error) {
	defer guard("Archive.Put", &err)
	return a.Put(ctx, s)
}

// rememberArchived is called before a machine's base is replaced by one that may not show that the
// machine has archived records.
func (db *DB) rememberArchived(ctx context.Context, k *kind, id string) error {
	_, h, err := db.logOf(k, id).readHead(ctx)
	if err != nil {
		return err
	}
	return ownership.NoteArchived(ctx, db.notes, h.Created)
}
