package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/retention"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/report"
)

var defaultRetentionPolicy = RetentionPolicy{MaxRecords: -1, MaxBytes: -1, MaxAge: -1, ArchiveAfter: -1}

// or returns p with its zero fields taken from d.
func (p RetentionPolicy) or(d RetentionPolicy) RetentionPolicy {
	orDefault(&p.MaxRecords, d.MaxRecords)
	orDefault(&p.Batch, d.Batch)
	orDefault(&p.MaxBytes, d.MaxBytes)
	orDefault(&p.MaxAge, d.MaxAge)
	orDefault(&p.ArchiveAfter, d.ArchiveAfter)
	orDefault(&p.PurgeAfter, d.PurgeAfter)
	return p
}

// Defaults of Options.RetainEvery and Options.RetainUnread.
const (
	defaultRetainEvery  = time.Hour
	defaultRetainUnread = 7 * 24 * time.Hour
)

// addToRetention applies the policy of a newly registered kind from now on.
func (db *DB) addToRetention(k *kind) {
	db.retainer.Register(k.catalog, retention.Policy(k.retention), retained{db, k})
	if !db.opt.ReadOnly {
		db.warnOfArchive(k)
		db.warnOfExpiry(k)
	}
}

// retained implements [retention.Machines], which documents the methods.
type retained struct {
	db   *DB
	kind *kind
}

func (r retained) Head(ctx context.Context, id string) (record.Head, error) {
	_, h, err := r.db.logOf(r.kind, id).readHead(ctx)
	return h, err
}

func (r retained) Plan(ctx context.Context, req retention.Request, rep *report.Compact) (*retention.Compaction, error) {
	c, err := r.db.planCompaction(ctx, r.kind, req.ID, req.Number, req.To, rep)
	if c == nil || err != nil {
		return nil, err
	}
	c.byPolicy = true
	c.expired = req.Expired
	return &retention.Compaction{To: c.to, Bytes: c.bytes, Wait: c.wait, Push: func(ctx context.Context) (bool, error) {
		err := c.push(ctx)
		return c.ack != nil, err
	}}, nil
}

// MayMigrate reports false if the application's types are unknown, or lack some of the stored
// fields, and during a rollback.
func (r retained) MayMigrate() bool {
	k := r.kind
	hasMigrations := len(k.migrations.starts) > 0
	knowsAllFields := !k.untyped() && !k.fields.Lossy
	return hasMigrations && knowsAllFields && k.rollback.Load() == nil
}

func (r retained) Migrate(ctx context.Context, id string) error {
	m := migrator{db: r.db, kind: r.kind, opt: MigrateOptions{To: r.kind.version, Reason: "retention"}}
	_, err := m.migrate(ctx, id)
	return err
}

func (db *DB) previewExpiry(ctx context.Context, purgeAfter time.Duration, rep *report.Expiry) error {
	if err := db.callbacks.Check(); err != nil { // The workers could not detect a nested call.
		return err
	}
	kinds, err := db.Kinds(ctx)
	if err != nil {
		return err
	}
	limited := purgeAfter > 0 || db.opt.Retention.PurgeAfter > 0
	for i := range kinds {
		k := db.kinds.any(kinds[i].Name)
		final, err := k.catalog.StoredFinal(ctx)
		if err != nil {
			return err
		}
		limit := cmp.Or(purgeAfter, k.retention.PurgeAfter)
		lacksTypes := db.kinds.storeOf(k.name) == nil || k.untyped()
		lacksFinalPhases := db.opt.ReadOnly && len(k.final) == 0 && len(final) > 0
		switch {
		case lacksTypes, lacksFinalPhases:
			rep.Skipped = append(rep.Skipped, k.name)
		case limit > 0 && k.retention.PurgeAfter >= 0:
			limited = true
			if err := db.retainer.Preview(ctx, k.catalog, limit, retained{db, k}, rep); err != nil {
				return err
			}
		}
	}
	if !limited && len(rep.Skipped) < len(kinds) {
		return errors.New("Retention.PurgeAfter (PURGE_AFTER_DAYS) is not set: specify the age to try")
	}
	return nil
}

func (r retained) MayExpire() bool { return !r.kind.untyped() && r.kind.rollback.Load() == nil }

// BeginPurge empties the archive before the file, unlike Purge, whose caller can retry. After a
// crash or an outage, the machine thus still exists, and leads the next pass to what is left.
func (r retained) BeginPurge(ctx context.Context, c *retention.Candidate, dryRun bool) (*retention.Purge, error) {
	db := r.db
	k := r.kind
	p := &expiredPurge{retained: r, machine: c, dryRun: dryRun}
	if c.Interrupted {
		return &retention.Purge{Finish: p.finish}, nil
	}
	// The list comes first, so that it cannot contain records from after the confirmation.
	proof := db.ownershipProofOf(ctx, k, c.ID)
	segments, err := r.segmentsOf(ctx, c.ID, proof)
	if err != nil {
		return nil, err
	}
	err = db.rewrite(ctx, k.at(c.ID), rewriting{dryRun: true, queue: func(ctx context.Context, m *machine) (*Ack, error) {
		if _, err := p.confirm(ctx, m); err != nil || dryRun {
			return nil, err
		}
		var err error
		p.emptied, err = r.deleteUnlisted(ctx, c.ID)
		return nil, err
	}})
	if errors.Is(err, errInPlay) {
		return nil, nil
	}
	if err == nil {
		err = r.checkArchivedDeletable(ctx, c, segments)
	}
	if err == nil && !dryRun {
		err = errors.Join(db.forgetMirroredBefore(ctx, k.keyOf(c.ID), proof), db.forgetDamagesOf(ctx, k, c.ID))
	}
	if err == nil && !dryRun && len(segments) > 0 {
		p.emptied = true
		err = r.deleteListed(ctx, segments)
	}
	if err != nil {
		return nil, fmt.Errorf("the machine has expired, but was not purged: %w", err)
	}
	return &retention.Purge{Segments: len(segments), Finish: p.finish}, nil
}

// An expiredPurge removes a machine for RetentionPolicy.PurgeAfter.
type expiredPurge struct {
	retained
	machine   *retention.Candidate
	dryRun    bool
	emptied   bool     // it has deleted archived records
	confirmed [16]byte // the token of the head with which the machine was found to be finished
}

// errInPlay means that the current code does not consider a machine finished.
var errInPlay = fmt.Errorf("%w: the machine is in play", engine.ErrChanged)

// errNewlyFinal means that a machine is finished, but a later pass has to purge it.
var errNewlyFinal = fmt.Errorf("%w: the machine's phase has only just become final", engine.ErrChanged)

// confirm returns the head of the locked machine, or an error unless the machine is still as old as
// the pass has found it, and is finished according to the current code.
func (p *expiredPurge) confirm(ctx context.Context, m *machine) (engine.Head, error) {
	db := p.db
	k := p.kind
	c := p.machine
	head, err := db.logAt(m.key).Head(ctx)
	keyless := c.Interrupted && errors.Is(err, keystore.ErrNoKey)
	confirmedBefore := head.Token == p.confirmed && head.Token != [16]byte{}
	switch {
	case err != nil && !keyless:
		return head, err
	case head.Number != c.Number, head.Seq != c.Seq:
		return head, errRewritten
	case !p.dryRun && p.isExempt(m):
		return head, errRewritten
	case keyless, confirmedBefore:
		return head, nil
	}
	var h record.Head
	if err := h.Parse(head.Bytes, m.key); err != nil {
		return head, corrupt(k, m.id, "head", head.Seq, err)
	}
	if h.Base != c.Base {
		return head, errRewritten
	}
	if !h.Deleted {
		r, _, _, err := db.rebuild(ctx, k, m.id, engine.All, 0)
		if err == nil && r.stored.Number != c.Number {
			err = errRewritten
		}
		if err == nil {
			h.Phase, err = p.currentPhase(&r.st)
		}
		if err != nil {
			return head, fmt.Errorf("cannot confirm that it is finished, so repair it or call Purge: %w", err)
		}
	}
	if !k.ended(&h) {
		return head, errInPlay
	}
	if !h.Deleted && c.NewlyFinal[h.Phase] {
		return head, errNewlyFinal
	}
	p.confirmed = head.Token
	return head, nil
}

// isExempt reports whether m, or all of its kind, may not expire at the moment.
func (p *expiredPurge) isExempt(m *machine) bool {
	return p.db.retainer.IsSpared(m.key) || !p.MayExpire()
}

// currentPhase returns what the application's Phase function says of a replayed state. A document
// of package keep contains the phase that it was saved with, so its game has to be decoded.
func (p *expiredPurge) currentPhase(st *any) (_ string, err error) {
	k := p.kind
	if k.patched == nil || !k.phases {
		return p.db.phaseOfRebuilt(k, p.machine.ID, st)
	}
	defer guard("Phase", &err)
	game, err := k.patched.Game(k.value(*st))
	if err != nil {
		return "", err
	}
	return k.patched.Phase(game), nil
}

// finish implements retention.Purge.Finish. It does not call kind.removing: a new struct of package
// keep that is about to take over the ID must still be saved.
func (p *expiredPurge) finish(ctx context.Context) error {
	db := p.db
	k := p.kind
	id := p.machine.ID
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	ctx = db.committing // A purge that is queued has to be completed in memory too.
	var putBack func() error
	err := db.rewrite(ctx, k.at(id), rewriting{durable: db.forgetPurged, queue: func(ctx context.Context, m *machine) (*Ack, error) {
		head, err := p.confirm(ctx, m)
		if err != nil {
			return nil, err
		}
		return db.queuePurge(ctx, m, &head, time.Now(), func() (err error) {
			putBack, err = db.erasure.WithdrawKey(ctx, m.key, &head)
			return err
		})
	}})
	if err == nil {
		return k.catalog.ForgetPurged(ctx, id)
	}
	if putBack != nil {
		if err := putBack(); err != nil {
			return err
		}
	}
	if errors.Is(err, ErrConflict) {
		err = errRewritten
	}
	if p.emptied { // It stays, without its expired records.
		unmarked := p.markDiscarded(ctx, id, p.machine.Number, p.machine.Base)
		if errors.Is(err, engine.ErrChanged) {
			return cmp.Or(unmarked, err)
		}
	}
	return err
}

func (r retained) DropSnapshots(ctx context.Context, c *retention.Candidate, seqs []uint64) (n int, err error) {
	if most := r.db.eng.Limits().MaxItems; most > 0 {
		seqs = seqs[:min(len(seqs), most-restoreItems)]
	}
	err = r.rewriteSnapshots(ctx, c.ID, c.Number, func(log storedLog, h *record.Head, w *engine.Write) error {
		_, err := log.Walk(ctx, machinelog.Snapshots(h.Base).Raw(), func(e *machinelog.Entry) error {
			if e.Seq < h.Base && slices.Contains(seqs, e.Seq) {
				w.Drop = append(w.Drop, e.Seq)
			}
			return nil
		})
		n = len(w.Drop)
		return err
	})
	if err != nil {
		return 0, err
	}
	return n, nil
}

// rewriteSnapshots locks a machine, and stores or drops the snapshots that change adds to w.
func (r retained) rewriteSnapshots(ctx context.Context, id string, number uint64, change func(log storedLog, h *record.Head, w *engine.Write) error) error {
	err := r.db.rewrite(ctx, r.kind.at(id), rewriting{queue: func(ctx context.Context, m *machine) (*Ack, error) {
		log := r.db.logOf(r.kind, id)
		head, h, err := log.readHead(ctx)
		if err != nil {
			return nil, err
		}
		if head.Number != number || !r.MayExpire() {
			return nil, errRewritten
		}
		w := writeRewritten(&head, h.Digest, h.Digest)
		if err := change(log, &h, &w); err != nil || len(w.Drop)+len(w.Snapshots) == 0 {
			return nil, err
		}
		return r.db.pushHead(m, &h, w, newAck(opCompact, time.Now())), nil
	}})
	if errors.Is(err, ErrConflict) {
		return errRewritten
	}
	return err
}

// The code below applies RetentionPolicy.PurgeAfter to the archive.

// A listedSegment is a segment, without its content, that may hold records of this database.
type listedSegment struct {
	archive.Segment
	shared bool // another database may need it
}

// segmentsOf lists the segments of a machine, oldest first. It finds none unless the archive is an
// archive.Lister.
func (r retained) segmentsOf(ctx context.Context, id string, proof *ownershipProof) (found []listedSegment, err error) {
	l, ok := r.db.opt.Archive.(archive.Lister)
	if !ok {
		return nil, nil
	}
	all, err := listSegments(ctx, l, r.kind.stored, id)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", retention.ErrArchive, err)
	}
	for _, s := range all {
		if own := r.db.claim.Owns(s.Owner, proof.matches(s.To, s.Digest)); own || r.db.claim.MayOwn(s.Owner) {
			found = append(found, listedSegment{s, !own})
		}
	}
	slices.SortStableFunc(found, func(a, b listedSegment) int { return cmp.Compare(a.To, b.To) })
	return found, nil
}

// checkNotShared returns an error if another database may need one of the segments.
func (r retained) checkNotShared(segments []listedSegment) error {
	if slices.ContainsFunc(segments, func(s listedSegment) bool { return s.shared }) {
		return retention.Lasting(fmt.Errorf("its archived records may belong to another database: %w", r.db.claim.MayBelongToOthers()))
	}
	return nil
}

// checkArchivedDeletable returns an error if purging a machine would leave its records in an
// archive, where nothing would find them again.
func (r retained) checkArchivedDeletable(ctx context.Context, c *retention.Candidate, segments []listedSegment) error {
	if r.db.opt.Archive != nil || c.Base == 0 {
		return r.checkNotShared(segments)
	}
	base, err := r.db.logOf(r.kind, c.ID).base(ctx, c.Base)
	if err == nil && base.Removed == record.Archived {
		return retention.Lasting(errors.New("it has archived records, but the database was opened without an archive: set Options.Archive or BACKUP_URL, or call Purge if the archive is gone"))
	}
	return err
}

// deleteListed deletes segments that segmentsOf has returned.
func (r retained) deleteListed(ctx context.Context, segments []listedSegment) error {
	for i := range segments {
		if err := deleteSegment(ctx, r.db.opt.Archive.(archive.Lister), &segments[i].Segment); err != nil {
			return fmt.Errorf("%w: %w", retention.ErrArchive, err)
		}
	}
	return nil
}

// deleteUnlisted deletes all segments of a machine from an archive that cannot list them. The
// machine must be locked, or those could include the records of a later move or a new game.
func (r retained) deleteUnlisted(ctx context.Context, id string) (deleted bool, err error) {
	a, deletes := r.db.opt.Archive.(archive.Deleter)
	if _, lists := a.(archive.Lister); lists || !deletes {
		return false, nil
	}
	if len(r.db.claim.Older) > 0 && !r.db.opt.OnlyUser { // It would delete the original's segments.
		return false, retention.Lasting(r.db.claim.MayBelongToOthers())
	}
	if err := deleteSegments(ctx, a, r.kind.stored, id); err != nil {
		return false, fmt.Errorf("%w: %w", retention.ErrArchive, err)
	}
	return true, nil
}

func (r retained) ArchivedActivity(ctx context.Context, c *retention.Candidate) (uint64, error) {
	u := unarchiver{db: r.db, kind: r.kind, id: c.ID, rep: &report.Compact{}}
	pos := uint64(engine.All)
	_, base, err := u.base(ctx)
	if err == nil && u.rep.Base != c.Base { // The last activity may have been unarchived.
		err = errRewritten
	}
	if err != nil || r.db.opt.Archive == nil || base == nil {
		return pos, err
	}
	for base.Seq > 0 && base.Removed != record.Discarded {
		s, err := u.get(ctx, base)
		switch {
		case errors.Is(err, archive.ErrNotFound), errors.Is(err, engine.ErrCorrupt):
			return pos, nil
		case err != nil:
			return 0, fmt.Errorf("%w: %w", retention.ErrArchive, err)
		}
		for _, rec := range slices.Backward(s.Records) {
			if rec.Seq <= s.After { // The moves since then were made under SnapshotOnly.
				return pos, nil
			}
			var e record.Envelope
			pos = cmp.Or(rec.Pos, pos)
			if e.Parse(rec.Bytes, nil) != nil || e.IsActivity() {
				return pos, nil
			}
		}
		end := base.Seq
		if err := base.Parse(s.Base, r.kind.keyOf(c.ID)); err != nil || base.Seq >= end {
			break
		}
	}
	return pos, nil
}

// ExpireSegments first marks the snapshot at which the remaining history starts, so that nothing
// takes the expired segments for lost. After a crash, the next pass still finds them in the list.
func (r retained) ExpireSegments(ctx context.Context, id string, old retention.Cutoff, dryRun bool) (retention.Segments, error) {
	res := retention.Segments{Next: engine.All}
	log := r.db.logOf(r.kind, id)
	if _, lists := r.db.opt.Archive.(archive.Lister); !lists {
		return res, nil
	}
	head, h, err := log.readHead(ctx)
	if err != nil {
		return res, err
	}
	seen := versionOf(&head, &h)
	all, err := r.segmentsOf(ctx, id, r.db.ownershipProofOf(ctx, r.kind, id))
	if err != nil {
		return res, err
	}
	// A later segment is a copy of records in the file, and a compaction may be about to rely on it.
	all = slices.DeleteFunc(all, func(s listedSegment) bool { return s.To > h.Base })

	var expired, starts []listedSegment
	var cut uint64   // the last record of the expired segments
	overlap := false // Segments overlap if their records were unarchived in between.
	res.Floor = h.Base
	for _, listed := range all {
		s, err := r.readListed(ctx, &listed.Segment)
		if err != nil {
			return res, log.explain(ctx, seen, err)
		}
		if cut > 0 && s.After != cut {
			overlap = true
		}
		pos, time := lastRecordIn(s)
		earlierExpired := res.Next == engine.All
		if earlierExpired && old.Covers(pos, min(time, h.Updated)) {
			expired = append(expired, listed)
			cut = s.To
			continue
		}
		res.Next = min(res.Next, pos)
		res.Floor = min(res.Floor, s.After)
		if s.After > 0 && s.After <= cut { // The remaining history starts with it.
			starts = append(starts, listed)
		}
		if !overlap {
			break
		}
	}
	if err := r.checkNotShared(slices.Concat(expired, starts)); err != nil || len(expired) == 0 {
		return res, err
	}
	if !dryRun {
		for i := range starts {
			err := r.markFirstSegment(ctx, seen, &starts[i].Segment)
			if err := log.explain(ctx, seen, err); err != nil {
				return res, err
			}
		}
		if len(expired) == len(all) && cut == h.Base { // The remaining history starts in the file.
			if err := r.markDiscarded(ctx, id, head.Number, cut); err != nil {
				return res, err
			}
		}
		if err := r.deleteListed(ctx, expired); err != nil {
			return res, err
		}
	}
	res.Deleted = len(expired)
	return res, nil
}

// lastRecordIn returns the position and the time of a segment's last record, or the highest values
// if they are unknown.
func lastRecordIn(s *archive.Segment) (pos uint64, time int64) {
	if len(s.Records) == 0 {
		return engine.MaxSeq, math.MaxInt64
	}
	last := &s.Records[len(s.Records)-1]
	info, err := last.Info()
	if err != nil {
		return last.Pos, math.MaxInt64
	}
	return last.Pos, info.Time.UnixMicro()
}

// readListed fetches and decrypts a segment that archive.Lister.Segments has returned.
func (r retained) readListed(ctx context.Context, listed *archive.Segment) (s *archive.Segment, err error) {
	defer guard("Archive.Get", &err)
	if s, err = r.db.opt.Archive.Get(ctx, listed.Kind, listed.ID, listed.To, listed.Digest); err == nil {
		s.Owner = listed.Owner
		err = r.db.openSegment(ctx, s)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot tell the age of the archived records up to %d: %w", listed.To, err)
	}
	return s, nil
}

// markFirstSegment stores a segment again, with a base that says that the earlier records were
// discarded.
func (r retained) markFirstSegment(ctx context.Context, seen logVersion, listed *archive.Segment) error {
	log := r.db.logOf(r.kind, listed.ID)
	s, err := r.readListed(ctx, listed)
	if err != nil {
		return err
	}
	var base record.Snapshot
	if err := base.Parse(s.Base, log.Key); err != nil || base.Removed == record.Discarded {
		return err
	}
	base.Removed = record.Discarded
	s.Base = base.Append(nil, log.Key)
	sealed, err := r.db.sealSegment(ctx, s)
	if err == nil {
		err = log.unchanged(ctx, seen)
	}
	if err != nil {
		return err
	}
	if err := putSegment(ctx, r.db.opt.Archive, sealed); err != nil {
		return fmt.Errorf("%w: %w", retention.ErrArchive, err)
	}
	ctx = context.WithoutCancel(ctx)
	if err = log.unchanged(ctx, seen); err != nil { // The Put must not undo a Redact or Purge.
		return cmp.Or(r.db.deleteIfStale(ctx, r.kind, s), err)
	}
	return nil
}

// markDiscarded notes in the base of a log, which must be at seq, that the earlier records are no
// longer archived.
func (r retained) markDiscarded(ctx context.Context, id string, number, seq uint64) error {
	return r.rewriteSnapshots(ctx, id, number, func(log storedLog, h *record.Head, w *engine.Write) error {
		if h.Base != seq || seq == 0 {
			return errRewritten
		}
		base, err := log.base(ctx, seq)
		if err == nil && base.Removed != record.Discarded {
			base.Removed = record.Discarded
			w.Snapshots = []engine.Snapshot{{Seq: seq, Bytes: base.Append(nil, log.Key)}}
		}
		return err
	})
}

// warnOfExpiry logs a warning if PurgeAfter cannot do all that it says for a kind.
func (db *DB) warnOfExpiry(k *kind) {
	if k.retention.PurgeAfter <= 0 {
		return
	}
	if _, lists := db.opt.Archive.(archive.Lister); db.opt.Archive != nil && !lists {
		db.log.Warn("Retention.PurgeAfter cannot expire archived records, and deletes those of purged machines only from an archive.Deleter: implement archive.Lister in Options.Archive", "kind", k.name)
	}
	if len(k.final) == 0 && k.phases {
		db.log.Warn("Retention.PurgeAfter purges only the deleted machines of a kind without final phases: list the phases that end a game in Kind.Final, or give the kind a negative PurgeAfter", "kind", k.name)
	}
}

// warnOfArchive logs a warning if the settings suggest that the application expects an archive
// where there is none, or expects deletion where there is one.
func (db *DB) warnOfArchive(k *kind) {
	o := &db.opt
	r := &k.retention
	onlyMaxAge := r.MaxAge > 0 && r.ArchiveAfter <= 0 && r.PurgeAfter <= 0
	switch {
	case !k.strategy.keepsEvents():
	case o.Engine != nil && !o.archives() && o.Retention.ArchiveAfter > 0:
		db.log.Warn("Retention.ArchiveAfter is set, but a database without a file has no default archive, so retention and Compact delete the records that they remove: set Options.Archive, or remove ArchiveAfter", "kind", k.name)
	case db.backup.HoldsArchive() && onlyMaxAge:
		db.log.Warn("Retention.MaxAge does not delete old records, but moves them to the archive at Backup.URL: set Retention.PurgeAfter (PURGE_AFTER_DAYS) to delete them and finished games, or Retention.ArchiveAfter to keep them", "kind", k.name)
	}
}
