package erasure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/feature/verification"
	"github.com/liap-tui/savepoint/internal/remote/mirrors"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/plural"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/report"
)

// Purge implements Purge. If game is not zero, it fails if another game has the ID.
func Purge(ctx context.Context, db *core.DB, k *core.Kind, id string, game repair.Game) error {
	start := time.Now()
	proof := OwnershipProofOf(ctx, db, k, id)
	left, err := purge(ctx, db, k, id, game, start)
	// A conflict means that another process wrote to the machine concurrently.
	for n := 1; errors.Is(err, savepoint.ErrConflict) && n < core.MaxConflicts; n++ {
		if !core.WaitAfterConflict(ctx, n) {
			break
		}
		left, err = purge(ctx, db, k, id, game, start)
	}
	if err == nil && errors.Is(left, errNoArchive) {
		db.Log.Warn(left.Error(), "kind", k.Name, "id", id)
		left = nil
	}
	if err == nil || errors.Is(err, savepoint.ErrNotFound) { // An earlier call may have failed after removing the machine.
		err = errors.Join(err, left, purgeOutside(ctx, db, k, id, proof))
	}
	if err != nil {
		return savepoint.Outwardf("purge %s %.60q: %w", k.Name, id, err)
	}
	return nil
}

// purge removes a machine from the database. For left, see checkArchiveReachable.
func purge(ctx context.Context, db *core.DB, k *core.Kind, id string, game repair.Game, start time.Time) (left, err error) {
	err = db.Rewrite(ctx, k.At(id), core.Rewriting{
		Queue: func(ctx context.Context, m *core.Machine) (_ *core.Ack, err error) {
			if err := CheckGame(ctx, db, k, id, game); err != nil {
				return nil, err
			}
			if left, err = checkArchiveReachable(ctx, db, k, id); err != nil {
				return nil, err
			}
			return purgeHeld(ctx, db, m, start)
		},
		Durable: func(m *core.Machine) { ForgetPurged(db, m) },
	})
	return left, err
}

// ForgetPurged removes what this process knows about a locked machine whose purge is durable.
func ForgetPurged(db *core.DB, m *core.Machine) {
	db.Unquarantine(m.Kind, m.ID)
	m.Kind.Timers.Purged(m.ID)
	tellKeepPurged(m.Kind, m.ID)
}

// purgeHeld queues the removal of a locked machine.
func purgeHeld(ctx context.Context, db *core.DB, m *core.Machine, start time.Time) (*core.Ack, error) {
	m.Kind.TellKeepRemoving(m.ID)
	head, err := db.LogAt(m.Key).Head(ctx)
	if errors.Is(err, keystore.ErrNoKey) { // An unreadable machine can still be removed.
		err = nil
	}
	if errors.Is(err, engine.ErrDamaged) {
		head.Seq, err = db.LogAt(m.Key).End(ctx)
	} else if err == nil && head.Number == 0 {
		err = core.NotFoundError(m)
		if len(db.Claim.Older) > 0 { // An earlier purge may have left a snapshot under a tag that has been inherited since.
			err = errors.Join(err, db.Mirrors.Forget(ctx, db.CommitContext, m.Key))
		}
	}
	if err != nil {
		return nil, err
	}
	return QueuePurge(ctx, db, m, &head, start, func() error { return db.Shredding.DeleteKey(ctx, m.Key) })
}

// QueuePurge removes a locked machine from the mirrors and the key store, and queues a write that
// purges it if it still has the given head. deleteKey is called only if there is a key store.
func QueuePurge(ctx context.Context, db *core.DB, m *core.Machine, head *engine.Head, start time.Time, deleteKey func() error) (*core.Ack, error) {
	err := db.Projections.LogPurge(ctx, func() (projection.Purge, error) { return lastRecordOf(ctx, db, m) })
	if err == nil {
		err = db.Mirrors.Forget(ctx, db.CommitContext, m.Key)
	}
	if err == nil && db.Shredding != nil {
		err = deleteKey()
	}
	if err != nil {
		return nil, err
	}
	return db.PushPurge(m, head, start), nil
}

// purgeOutside removes what remains of a purged machine in the archive, in saved copies of corrupt
// bytes, and in free pages of the file.
func purgeOutside(ctx context.Context, db *core.DB, k *core.Kind, id string, proof *OwnershipProof) error {
	if err := errors.Join(purgeArchive(ctx, db, k, id, proof), ForgetMirroredBefore(ctx, db, k.KeyOf(id), proof)); err != nil {
		return err
	}
	if err := errors.Join(ForgetDamagesOf(ctx, db, k, id), k.Catalog.ForgetPurged(ctx, id)); err != nil {
		return err
	}
	if !db.Options.VacuumAtPurge {
		return nil
	}
	return VacuumPurged(ctx, db)
}

// purgeArchive deletes a purged machine's segments from the archive, except for segments that may
// belong to another database.
func purgeArchive(ctx context.Context, db *core.DB, k *core.Kind, id string, proof *OwnershipProof) error {
	again := func(err error) error {
		return fmt.Errorf("the archive still has records of the machine: call Purge again: %w", err)
	}
	l, ok := db.Options.Archive.(archive.Lister)
	if !ok {
		if a, ok := db.Options.Archive.(archive.Deleter); ok {
			if err := history.DeleteSegments(ctx, a, k.StoredName, id); err != nil {
				return again(err)
			}
		}
		return nil
	}
	all, err := history.ListSegments(ctx, l, k.StoredName, id)
	if err != nil {
		return again(err)
	}
	left := 0
	for i := range all {
		s := &all[i]
		switch {
		case db.Claim.Owns(s.Owner, proof.Matches(s.To, s.Digest)):
			if err := history.DeleteSegment(ctx, l, s); err != nil {
				return again(err)
			}
		case db.Claim.MayOwn(s.Owner):
			left++
		}
	}
	if left > 0 {
		return fmt.Errorf("%s with this machine's kind and ID %s left in the archive on purpose, because %s may belong to another database: %w", plural.Count(left, "segment"), plural.Pick(left, "was", "were"), plural.Pick(left, "it", "they"), db.Claim.MayBelongToOthers())
	}
	return nil
}

// OwnershipProof holds digests of a machine's records, by seq. The first release of savepoint did
// not record which database owns an archive segment or a mirrored snapshot. If such data has a
// matching digest, that proves that it belongs to this machine.
type OwnershipProof struct{ digests map[uint64]string }

func (proof *OwnershipProof) Matches(seq uint64, digest string) bool {
	return proof != nil && len(digest) >= 16 && strings.HasPrefix(proof.digests[seq], digest)
}

// OwnershipProofOf collects the digests that can prove that an archive segment or a mirrored
// snapshot without a recorded owner belongs to a machine. It returns the digest of the machine's
// records at each seq where such a segment or snapshot ends, or nil if there is no such data. Call
// it before changing the machine.
func OwnershipProofOf(ctx context.Context, db *core.DB, k *core.Kind, id string) *OwnershipProof {
	if db.Options.OnlyUser || !db.Claim.Untagged {
		return nil
	}
	proof := &OwnershipProof{map[uint64]string{}}
	for _, e := range db.Mirrors.Earlier(ctx, k.KeyOf(id)) {
		proof.digests[parseMirrored(ctx, db, k.KeyOf(id), e.Snapshot).Seq] = ""
	}
	if l, ok := db.Options.Archive.(archive.Lister); ok {
		all, _ := history.ListSegments(ctx, l, k.StoredName, id) // After an error, fewer segments are proven to be ours.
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
	u := history.Unarchiver{DB: db, Kind: k, ID: id, Report: &report.Compact{}}
	_, base, err := u.Base(ctx)
	if err != nil {
		return proof
	}
	var r core.Replay
	r.ChainFrom(0, record.Digest{})
	if base != nil {
		r.ChainFrom(base.Seq, base.Digest)
		note(base.Seq, base.Digest)
	}
	_ = r.Run(ctx, db.LogOf(k, id), r.UpTo(engine.All).Raw(), func(e *machinelog.Entry) error { // Records after an error remain unproven.
		err := r.Pass(e)
		note(e.Seq, r.Digest())
		return err
	})
	for base != nil && base.Seq > 0 && db.Options.Archive != nil {
		s, err := u.Get(ctx, base)
		base = new(record.Snapshot)
		if err == nil {
			err = base.Parse(s.Base, k.KeyOf(id))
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
func parseMirrored(ctx context.Context, db *core.DB, key string, sealed []byte) (s record.Snapshot) {
	if sealed == nil {
		return s
	}
	if b, err := db.OpenSnapshot(ctx, key, sealed); err == nil {
		_ = s.Parse(b, key)
	}
	return s
}

// ForgetMirroredBefore removes the snapshots of a machine that were mirrored before the database
// got its current ownership tag, if they provably belong to this database. It returns an error if
// it has to leave any.
func ForgetMirroredBefore(ctx context.Context, db *core.DB, key string, proof *OwnershipProof) error {
	left := 0
	own := slices.DeleteFunc(db.Mirrors.Earlier(ctx, key), func(e mirrors.Earlier) bool {
		s := parseMirrored(ctx, db, key, e.Snapshot)
		if db.Claim.Owns("", proof.Matches(s.Seq, fmt.Sprintf("%x", s.Digest))) {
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
			plural.Count(left, "snapshot"), plural.Pick(left, "was", "were"), plural.Pick(left, "it", "they"), db.Claim.MayBelongToOthers())
	}
	return nil
}

// lastRecordOf returns the last record of a machine that is about to be purged. Its Pos is 0 if
// the machine never had a record.
func lastRecordOf(ctx context.Context, db *core.DB, m *core.Machine) (projection.Purge, error) {
	log := db.LogAt(m.Key)
	if db.Shredding != nil { // the key may be gone already, and positions are not encrypted
		log.Source = db.Shredding.Inner()
	}
	last := projection.Purge{Kind: m.Kind.StoredName}
	head, err := log.Walk(ctx, machinelog.Records(0, engine.All).Backward(true).Raw().DespiteHead(), func(e *machinelog.Entry) error {
		last.Seq, last.Pos = e.Seq, e.Pos
		return core.StopUnless(e.Pos == 0)
	})
	if errors.Is(err, engine.ErrDamaged) {
		return last, nil
	}
	if savepoint.KeepsEvents(m.Kind.Strategy) && head.Pos > last.Pos { // the last record is compacted or corrupt
		last.Seq, last.Pos = head.Seq, head.Pos
	}
	return last, err
}

// VacuumPurged erases removed data that remains in the file's free pages and journal.
func VacuumPurged(ctx context.Context, db *core.DB) error {
	if _, err := db.Vacuum(ctx); err != nil && !errors.Is(err, savepoint.ErrUnsupported) {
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
func checkArchiveReachable(ctx context.Context, db *core.DB, k *core.Kind, id string) (left, err error) {
	moved, err := CameFromFile(ctx, db)
	if err != nil || (db.Options.Archive != nil && !moved) {
		return nil, err
	}
	defer func() {
		needsNewerRelease := moved && errors.Is(err, savepoint.ErrNewer)
		purgeableUnread := core.IsUnreadable(err) && !needsNewerRelease
		if errors.Is(err, savepoint.ErrNotFound) || purgeableUnread {
			err = nil
		}
	}()
	log := db.LogOf(k, id)
	stored, h, err := log.ReadHead(ctx)
	base := &record.Snapshot{Removed: record.Discarded}
	if err == nil && h.Base > 0 {
		base, err = log.Base(ctx, h.Base)
	}
	if err != nil {
		return nil, err
	}
	archived := base.Removed == record.Archived
	if db.Options.Archive != nil {
		if archived {
			if _, err := (&history.Unarchiver{DB: db, Kind: k, ID: id}).Get(ctx, base); errors.Is(err, archive.ErrNotFound) {
				left = errors.New("the machine was removed, but its archived records are not in Options.Archive: if the file's archive still exists, call Purge again with that one")
			}
		}
		return left, nil
	}
	if moved && base.Removed == record.Unmarked { // The base does not say where the records went.
		archived = true
	}
	if !archived && core.VersionOf(&stored, &h).Rewrites > 0 {
		archived, err = ownership.MayBeArchived(ctx, db.Notes, h.Created)
	}
	if archived && !moved {
		return errNoArchive, nil
	}
	if archived {
		err = fmt.Errorf(`%w: nothing was removed, because the machine may have records in an archive: set Options.Archive to it (by default it is at BACKUP_URL, or at the file's path plus ".archive"), or to an empty one if it is gone`, savepoint.ErrCompacted)
	}
	return nil, err
}

// CameFromFile reports whether the database was moved to an engine from a file with data outside it.
func CameFromFile(ctx context.Context, db *core.DB) (bool, error) {
	if db.Options.Engine == nil || db.FileEngine() != nil {
		return false, nil
	}
	return ownership.CameFromFile(ctx, db.Notes)
}

// StoredGame identifies the game that has an ID, or had it until it was deleted. It reads only the
// head, so it also works for a corrupt game. It returns zero if there is none.
func StoredGame(ctx context.Context, db *core.DB, k *core.Kind, id string) repair.Game {
	_, h, err := db.LogOf(k, id).ReadHead(ctx)
	if err != nil && !errors.Is(err, savepoint.ErrNotFound) {
		return repair.Game{Created: -1} // differs from every readable game
	}
	if h.Deleted && h.Life > 0 {
		h.Life--
	}
	return repair.Game{Created: h.Created, Life: h.Life}
}

// CheckGame returns an error if want is not zero and another game has its ID.
func CheckGame(ctx context.Context, db *core.DB, k *core.Kind, id string, want repair.Game) error {
	if want == (repair.Game{}) {
		return nil
	}
	if now := StoredGame(ctx, db, k, id); now != want && now != (repair.Game{}) {
		return ErrIDTaken
	}
	return nil
}

var ErrIDTaken = errors.New("a new machine may have taken the ID, so nothing was changed: run the command again to see the current one")

// ForgetDamagesOf removes the copies of a machine's corrupt bytes that the scrub has saved.
func ForgetDamagesOf(ctx context.Context, db *core.DB, k *core.Kind, id string) error {
	store, ok := verification.Scrubbed(db)
	if !ok || store.ReadOnly {
		return nil
	}
	if err := db.Scrub.ForgetMachine(ctx, store, k.StoredName, id); err != nil {
		return fmt.Errorf("the list that DB.Damages returns may still contain copies of the machine's corrupt data: call DB.ForgetDamages: %w", err)
	}
	return nil
}

// tellKeepPurged tells package keep that a locked machine has been purged.
func tellKeepPurged(k *core.Kind, id string) {
	if k.Patched != nil && k.Patched.Purged != nil {
		k.Patched.Purged(id)
	}
}
