package savepoint

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/mirrors"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/plural"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/report"
)

// purgeCompletely implements Purge. If game is not zero, it fails if another game has the ID.
func (db *DB) purgeCompletely(ctx context.Context, k *kind, id string, game repair.Game) error {
	start := time.Now()
	proof := db.ownershipProofOf(ctx, k, id)
	left, err := db.purge(ctx, k, id, game, start)
	// A conflict means that another process wrote to the machine concurrently.
	for n := 1; errors.Is(err, ErrConflict) && n < maxConflicts; n++ {
		if !waitAfterConflict(ctx, n) {
			break
		}
		left, err = db.purge(ctx, k, id, game, start)
	}
	if err == nil && errors.Is(left, errNoArchive) {
		db.log.Warn(left.Error(), "kind", k.name, "id", id)
		left = nil
	}
	if err == nil || errors.Is(err, ErrNotFound) { // An earlier call may have failed after removing the machine.
		err = errors.Join(err, left, db.purgeOutside(ctx, k, id, proof))
	}
	if err != nil {
		return outwardf("purge %s %.60q: %w", k.name, id, err)
	}
	return nil
}

// purge removes a machine from the database. For left, see checkArchiveReachable.
func (db *DB) purge(ctx context.Context, k *kind, id string, game repair.Game, start time.Time) (left, err error) {
	err = db.rewrite(ctx, k.at(id), rewriting{
		queue: func(ctx context.Context, m *machine) (_ *Ack, err error) {
			if err := db.checkGame(ctx, k, id, game); err != nil {
				return nil, err
			}
			if left, err = db.checkArchiveReachable(ctx, k, id); err != nil {
				return nil, err
			}
			return db.purgeHeld(ctx, m, start)
		},
		durable: db.forgetPurged,
	})
	return left, err
}

// forgetPurged removes what this process knows about a locked machine whose purge is durable.
func (db *DB) forgetPurged(m *machine) {
	db.quarantine.remove(m.kind, m.id)
	m.kind.timers.Purged(m.id)
	m.kind.tellKeepPurged(m.id)
}

// purgeHeld queues the removal of a locked machine.
func (db *DB) purgeHeld(ctx context.Context, m *machine, start time.Time) (*Ack, error) {
	m.kind.tellKeepRemoving(m.id)
	head, err := db.logAt(m.key).Head(ctx)
	if errors.Is(err, keystore.ErrNoKey) { // An unreadable machine can still be removed.
		err = nil
	}
	if errors.Is(err, engine.ErrDamaged) {
		head.Seq, err = db.logAt(m.key).End(ctx)
	} else if err == nil && head.Number == 0 {
		err = notFoundError(m)
		if len(db.claim.Older) > 0 { // An earlier purge may have left a snapshot under a tag that has been inherited since.
			err = errors.Join(err, db.mirrors.Forget(ctx, db.committing, m.key))
		}
	}
	if err != nil {
		return nil, err
	}
	return db.queuePurge(ctx, m, &head, start, func() error { return db.erasure.DeleteKey(ctx, m.key) })
}

// queuePurge removes a locked machine from the mirrors and the key store, and queues a write that
// purges it if it still has the given head. deleteKey is called only if there is a key store.
func (db *DB) queuePurge(ctx context.Context, m *machine, head *engine.Head, start time.Time, deleteKey func() error) (*Ack, error) {
	err := db.projections.LogPurge(ctx, func() (projection.Purge, error) { return db.lastRecordOf(ctx, m) })
	if err == nil {
		err = db.mirrors.Forget(ctx, db.committing, m.key)
	}
	if err == nil && db.erasure != nil {
		err = deleteKey()
	}
	if err != nil {
		return nil, err
	}
	return db.pushPurge(m, head, start), nil
}

// purgeOutside removes what remains of a purged machine in the archive, in saved copies of corrupt
// bytes, and in free pages of the file.
func (db *DB) purgeOutside(ctx context.Context, k *kind, id string, proof *ownershipProof) error {
	if err := errors.Join(db.purgeArchive(ctx, k, id, proof), db.forgetMirroredBefore(ctx, k.keyOf(id), proof)); err != nil {
		return err
	}
	if err := errors.Join(db.forgetDamagesOf(ctx, k, id), k.catalog.ForgetPurged(ctx, id)); err != nil {
		return err
	}
	if !db.opt.VacuumAtPurge {
		return nil
	}
	return db.vacuumPurged(ctx)
}

// purgeArchive deletes a purged machine's segments from the archive, except for segments that may
// belong to another database.
func (db *DB) purgeArchive(ctx context.Context, k *kind, id string, proof *ownershipProof) error {
	again := func(err error) error {
		return fmt.Errorf("the archive still has records of the machine: call Purge again: %w", err)
	}
	l, ok := db.opt.Archive.(archive.Lister)
	if !ok {
		if a, ok := db.opt.Archive.(archive.Deleter); ok {
			if err := deleteSegments(ctx, a, k.stored, id); err != nil {
				return again(err)
			}
		}
		return nil
	}
	all, err := listSegments(ctx, l, k.stored, id)
	if err != nil {
		return again(err)
	}
	left := 0
	for i := range all {
		s := &all[i]
		switch {
		case db.claim.Owns(s.Owner, proof.matches(s.To, s.Digest)):
			if err := deleteSegment(ctx, l, s); err != nil {
				return again(err)
			}
		case db.claim.MayOwn(s.Owner):
			left++
		}
	}
	if left > 0 {
		return fmt.Errorf("%s with this machine's kind and ID %s left in the archive on purpose, because %s may belong to another database: %w", plural.Count(left, "segment"), plural.Pick(left, "was", "were"), plural.Pick(left, "it", "they"), db.claim.MayBelongToOthers())
	}
	return nil
}

// ownershipProof holds digests of a machine's records, by seq. The first release of savepoint did
// not record which database owns an archive segment or a mirrored snapshot. If such data has a
// matching digest, that proves that it belongs to this machine.
type ownershipProof struct{ digests map[uint64]string }

func (proof *ownershipProof) matches(seq uint64, digest string) bool {
	return proof != nil && len(digest) >= 16 && strings.HasPrefix(proof.digests[seq], digest)
}

// ownershipProofOf collects the digests that can prove that an archive segment or a mirrored
// snapshot without a recorded owner belongs to a machine. It returns the digest of the machine's
// records at each seq where such a segment or snapshot ends, or nil if there is no such data. Call
// it before changing the machine.
func (db *DB) ownershipProofOf(ctx context.Context, k *kind, id string) *ownershipProof {
	if db.opt.OnlyUser || !db.claim.Untagged {
		return nil
	}
	proof := &ownershipProof{map[uint64]string{}}
	for _, e := range db.mirrors.Earlier(ctx, k.keyOf(id)) {
		proof.digests[db.parseMirrored(ctx, k.keyOf(id), e.Snapshot).Seq] = ""
	}
	if l, ok := db.opt.Archive.(archive.Lister); ok {
		all, _ := listSegments(ctx, l, k.stored, id) // After an error, fewer segments are proven to be ours.
		for i := range all {
			if all[i].Owner == "" {
				proof.digests[all[i].To] = ""
			}
		}
	}
	if len(proof.digests) == 0 {
		return nil
	}
	note := func(seq uint64, d record.Digest) {
		if _, wanted := proof.digests[seq]; wanted {
			proof.digests[seq] = fmt.Sprintf("%x", d)
		}
	}
	u := unarchiver{db: db, kind: k, id: id, rep: &report.Compact{}}
	_, base, err := u.base(ctx)
	if err != nil {
		return proof
	}
	var r replay
	r.chainFrom(0, record.Digest{})
	if base != nil {
		r.chainFrom(base.Seq, base.Digest)
		note(base.Seq, base.Digest)
	}
	_ = r.run(ctx, db.logOf(k, id), r.upTo(engine.All).Raw(), func(e *machinelog.Entry) error { // Records after an error remain unproven.
		err := r.pass(e)
		note(e.Seq, r.chain.At())
		return err
	})
	for base != nil && base.Seq > 0 && db.opt.Archive != nil {
		s, err := u.get(ctx, base)
		base = new(record.Snapshot)
		if err == nil {
			err = base.Parse(s.Base, k.keyOf(id))
		}
		if err != nil {
			break
		}
		note(base.Seq, base.Digest)
	}
	return proof
}

// parseMirrored decrypts and parses a snapshot from a mirror. The result is zero if it cannot be
// read, so that the snapshot remains unproven.
func (db *DB) parseMirrored(ctx context.Context, key string, sealed []byte) (s record.Snapshot) {
	if sealed == nil {
		return s
	}
	if b, err := db.openSnapshot(ctx, key, sealed); err == nil {
		_ = s.Parse(b, key)
	}
	return s
}

// forgetMirroredBefore removes the snapshots of a machine that were mirrored before the database
// got its current ownership tag, if they provably belong to this database. It returns an error if
// it has to leave any.
func (db *DB) forgetMirroredBefore(ctx context.Context, key string, proof *ownershipProof) error {
	left := 0
	own := slices.DeleteFunc(db.mirrors.Earlier(ctx, key), func(e mirrors.Earlier) bool {
		s := db.parseMirrored(ctx, key, e.Snapshot)
		if db.claim.Owns("", proof.matches(s.Seq, fmt.Sprintf("%x", s.Digest))) {
			return false
		}
		left++
		return true
	})
	if err := mirrors.RemoveEarlier(ctx, own); err != nil {
		return err
	}
	if left > 0 {
		return fmt.Errorf("%s with this machine's kind and ID %s left in the mirrors on purpose, because %s may belong to another database: %w",
			plural.Count(left, "snapshot"), plural.Pick(left, "was", "were"), plural.Pick(left, "it", "they"), db.claim.MayBelongToOthers())
	}
	return nil
}

// lastRecordOf returns the last record of a machine that is about to be purged. Its Pos is 0 if
// the machine never had a record.
func (db *DB) lastRecordOf(ctx context.Context, m *machine) (projection.Purge, error) {
	log := db.logAt(m.key)
	if db.erasure != nil { // the key may be gone already, and positions are not encrypted
		log.Source = db.erasure.Inner()
	}
	last := projection.Purge{Kind: m.kind.stored}
	head, err := log.Walk(ctx, machinelog.Records(0, engine.All).Backward(true).Raw().DespiteHead(), func(e *machinelog.Entry) error {
		last.Seq, last.Pos = e.Seq, e.Pos
		return stopUnless(e.Pos == 0)
	})
	if errors.Is(err, engine.ErrDamaged) {
		return last, nil
	}
	if m.kind.strategy.keepsEvents() && head.Pos > last.Pos { // the last record is compacted or corrupt
		last.Seq, last.Pos = head.Seq, head.Pos
	}
	return last, err
}

// vacuumPurged erases removed data that remains in the file's free pages and journal.
func (db *DB) vacuumPurged(ctx context.Context) error {
	if _, err := db.Vacuum(ctx); err != nil && !errors.Is(err, ErrUnsupported) {
		return fmt.Errorf("free space in the file may still contain the old bytes: call DB.Vacuum: %w", err)
	}
	return nil
}

// errNoArchive is only logged, because a database may have given up its archive on purpose.
var errNoArchive = errors.New("a purged machine may still have records in an archive, but the database was opened without one: if that archive still exists, call Purge again with Options.Archive or BACKUP_URL set")

// checkArchiveReachable returns err if a machine must not be purged, because the move from a file
// to an engine has left its archive behind. It returns left if the purge may go ahead, but must
// then report that it has missed the machine's archive. A machine that cannot be read passes,
// unless the move has left its key store behind or a newer release is needed.
func (db *DB) checkArchiveReachable(ctx context.Context, k *kind, id string) (left, err error) {
	moved, err := db.cameFromFile(ctx)
	if err != nil || (db.opt.Archive != nil && !moved) {
		return nil, err
	}
	defer func() {
		needsNewerRelease := moved && errors.Is(err, ErrNewer)
		purgeableUnread := unreadable(err) && !needsNewerRelease
		if errors.Is(err, ErrNotFound) || purgeableUnread {
			err = nil
		}
	}()
	log := db.logOf(k, id)
	stored, h, err := log.readHead(ctx)
	base := &record.Snapshot{Removed: record.Discarded}
	if err == nil && h.Base > 0 {
		base, err = log.base(ctx, h.Base)
	}
	if err != nil {
		return nil, err
	}
	archived := base.Removed == record.Archived
	if db.opt.Archive != nil {
		if archived {
			if _, err := (&unarchiver{db: db, kind: k, id: id}).get(ctx, base); errors.Is(err, archive.ErrNotFound) {
				left = errors.New("the machine was removed, but its archived records are not in Options.Archive: if the file's archive still exists, call Purge again with that one")
			}
		}
		return left, nil
	}
	if moved && base.Removed == record.Unmarked { // The base does not say where the records went.
		archived = true
	}
	if !archived && versionOf(&stored, &h).rewrites > 0 {
		archived, err = ownership.MayBeArchived(ctx, db.notes, h.Created)
	}
	if archived && !moved {
		return errNoArchive, nil
	}
	if archived {
		err = fmt.Errorf(`%w: nothing was removed, because the machine may have records in an archive: set Options.Archive to it (by default it is at BACKUP_URL, or at the file's path plus ".archive"), or to an empty one if it is gone`, ErrCompacted)
	}
	return nil, err
}

// cameFromFile reports whether the database was moved to an engine from a file with data outside it.
func (db *DB) cameFromFile(ctx context.Context) (bool, error) {
	if db.opt.Engine == nil || db.fileEngine() != nil {
		return false, nil
	}
	return ownership.CameFromFile(ctx, db.notes)
}

// storedGame identifies the game that has an ID, or had it until it was deleted. It reads only the
// head, so it also works for a corrupt game. It returns zero if there is none.
func (db *DB) storedGame(ctx context.Context, k *kind, id string) repair.Game {
	_, h, err := db.logOf(k, id).readHead(ctx)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return repair.Game{Created: -1} // differs from every readable game
	}
	if h.Deleted && h.Life > 0 {
		h.Life--
	}
	return repair.Game{Created: h.Created, Life: h.Life}
}

// checkGame returns an error if want is not zero and another game has its ID.
func (db *DB) checkGame(ctx context.Context, k *kind, id string, want repair.Game) error {
	if want == (repair.Game{}) {
		return nil
	}
	if now := db.storedGame(ctx, k, id); now != want && now != (repair.Game{}) {
		return errIDTaken
	}
	return nil
}

var errIDTaken = errors.New("a new machine may have taken the ID, so nothing was changed: run the command again to see the current one")

// forgetDamagesOf removes the copies of a machine's corrupt bytes that the scrub has saved.
func (db *DB) forgetDamagesOf(ctx context.Context, k *kind, id string) error {
	store, ok := db.scrubbed()
	if !ok || store.ReadOnly {
		return nil
	}
	if err := db.scrub.ForgetMachine(ctx, store, k.stored, id); err != nil {
		return fmt.Errorf("the list that DB.Damages returns may still contain copies of the machine's corrupt data: call DB.ForgetDamages: %w", err)
	}
	return nil
}
