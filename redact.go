package savepoint

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/machinelog"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/report"
)

// Redact rewrites records of a machine, for example to erase a player's data from a game that
// continues to exist. It calls fn for each record whose seq is in seqs, oldest first. fn may change
// the record's fields Event, Because, Cause, Correlation, Key, Tags and Error, and may clear Actor.
// The records keep their seq, position and time. If a record contains one of the kind's events, its
// Meta.Reason becomes "redacted". Later states are recomputed from the changed events.
//
// The redaction is one atomic write. It also reaches the copies that the library has made:
//
//   - In the report of a redacted undo or recovery (Meta.Report), the reason becomes the new value
//     of Because. The report's violations and error messages, which may quote the state, become
//     "redacted". The rest of the report stays, because undo and redo depend on it.
//   - All snapshots at or after the first redacted record are removed, including tagged ones. So
//     are the machine's snapshots in Options.Mirrors, and its corrupt bytes in [DB.Damages].
//   - The machine's labels, idempotency keys, timer and digests are recomputed.
//
// Redact changes only the records in seqs, so list every record that contains the data. A write of
// several events stores its options, such as [Because], in each of them. Save, RevertTo and Recover
// append a record with a full state, which may repeat data from earlier records.
//
// Redact cannot reach the following places:
//
//   - Snapshots before the first redacted record, with their reasons and tags. Remove them with
//     [Store.DeleteSnapshot]. To remove the base of the log, call [Store.Compact] at a later point,
//     without an archive.
//   - Other machines, such as forks and those that the same [DB.Update] wrote to. Redact or purge
//     each of them. A fork also starts with a base that contains the copied state.
//   - The machine's ID, its phases and the names of its revisions. Only [Store.Purge] removes them.
//   - The file's query index, which keeps a short hash of a removed actor, but not the text.
//   - The file's free space. Call [DB.Vacuum], or set Options.VacuumAtPurge.
//   - The file's compression dictionaries, which may contain text that the snapshots of several
//     machines shared. Export the database and import it into a new file, or prevent dictionaries
//     by setting Options.NoCompression from the start.
//   - Backups and exports. Delete them or let them expire, and repeat the redaction if you restore
//     one.
//   - Logs, and what hooks, projections and other readers have stored. Erase the data there too.
//
// Redact works only on records that are in the log. For a record that compaction has removed, the
// error matches ErrCompacted. If the removed records were archived, call [Store.Unarchive] first to
// bring them back. Redact then deletes from Options.Archive the segments (batches of records) that
// hold those records. A database that is restored from an earlier backup can therefore no longer
// unarchive them. If the deletion fails, Redact returns an error and can be called again. If a
// segment must be deleted but the archive does not implement archive.Lister, Redact returns
// ErrUnsupported and changes nothing.
//
// Nothing is changed if fn returns an error or panics, or if a changed event is rejected or would
// lead to a different phase than the record's. Redact returns ErrUnsupported under SnapshotOnly,
// for a machine with records from another version of the kind, and for one with records that a
// recovery has discarded. If the error matches ErrConflict, call Redact again.
func (s *Store[S]) Redact(ctx context.Context, id string, seqs []uint64, fn func(*Record[S]) error) error {
	return s.db.redact(ctx, s.kind, id, seqs, false, func(rec *AnyRecord) error {
		typed := recordOf[S](*rec)
		err := fn(&typed)
		*rec = AnyRecord{typed.Meta, typed.Event}
		return err
	})
}

// redact implements [Store.Redact]. If toEnd is set, seqs holds only the first record to redact,
// and all later records are redacted too. That first record does not have to exist yet.
func (db *DB) redact(ctx context.Context, k *kind, id string, seqs []uint64, toEnd bool, fn func(*AnyRecord) error) error {
	called := false // fn may keep state, so the redaction is not retried once fn has been called.
	change := func(seq, pos uint64, env *record.Envelope) error {
		called = true
		rec, err := (&upcaster{kind: k, id: id}).record(seq, pos, env)
		if err == nil {
			err = redactRecord(k, &rec, env, fn)
		}
		return err
	}
	before := db.historyOf(ctx, k, id)
	var r redactor
	var err error
	for n := 1; n == 1 || !called && readAgain(ctx, n-1, err); n++ {
		r = redactor{db: db, kind: k, id: id, seqs: slices.Sorted(slices.Values(seqs)), toEnd: toEnd, change: change}
		err = r.run(ctx)
	}
	if err == nil && r.head != nil {
		err = errors.Join(db.redactArchive(ctx, k, id, r.seqs[0], before), db.forgetMirroredBefore(ctx, k.keyOf(id), before))
	}
	if err == nil && r.head != nil { // The log replays, and the cause of an earlier failure may quote it.
		db.quarantine.remove(k, id)
	}
	if r.head != nil { // The state has changed without a draft.
		k.timers.Recheck(id)
	}
	if err == nil {
		err = db.forgetDamagesOf(ctx, k, id)
	}
	if err == nil && db.opt.VacuumAtPurge {
		err = db.vacuumPurged(ctx)
	}
	if err != nil {
		return outwardf("redact %s %.60q: %w", k.name, id, err)
	}
	return nil
}

// reasonRedacted is the reason of an event that Redact has changed.
const reasonRedacted = record.Redacted

var errNothingToRedact = fmt.Errorf("%w: the SnapshotOnly strategy keeps no records to redact: instead, save a state without the data to be erased, and delete the snapshots before it", ErrUnsupported)

// errNoRecords stops a redaction with toEnd whose first record does not exist yet. It is not
// reported to the caller.
var errNoRecords = errors.New("there are no records to redact")

// redactor changes records of one machine.
type redactor struct {
	db     *DB
	kind   *kind
	id     string
	seqs   []uint64
	toEnd  bool // read extends seqs to the latest record, while the machine is locked
	change func(seq, pos uint64, env *record.Envelope) error

	head    *record.Head
	base    *record.Snapshot
	drop    []uint64         // the snapshots that contain the old data
	copied  *machinelog.Copy // all records of the log
	changed int              // the length of the prefix of copied that is stored again
	replay  replay

	outcomes outcomes
	rerun    bool // a dropped snapshot was the outcome of a nondeterministic event
}

// run performs the redaction. It holds the machine's lock until the write is durable.
func (r *redactor) run(ctx context.Context) error {
	db, k := r.db, r.kind
	if !k.strategy.keepsEvents() {
		return errNothingToRedact
	}
	if len(r.seqs) == 0 {
		return nil
	}
	if err := db.logOf(k, r.id).retryPruned(ctx, func() error { return db.checkRedactable(ctx, k, r.id, r.seqs[0]) }); err != nil {
		return err
	}
	ack := newAck(opCompact, time.Now())
	err := db.rewrite(ctx, k.at(r.id), rewriting{queue: func(ctx context.Context, m *machine) (*Ack, error) {
		w, err := r.write(ctx, db.logOf(k, r.id))
		if err == nil {
			err = db.fits(&w, bytesOf(&w))
		}
		if err == nil { // Only the engine can reject the write now.
			err = db.mirrors.Forget(ctx, db.committing, m.key)
		}
		if err != nil {
			return nil, err
		}
		m.forget()
		k.changedOutsideKeep(r.id)
		return db.pushHead(m, r.head, w, ack), nil
	}})
	if errors.Is(err, errNoRecords) {
		r.head = nil
		return nil
	}
	if err == nil {
		db.log.Info("records were redacted", "kind", k.name, "id", r.id, "records", r.seqs)
	}
	if err == nil && r.rerun {
		db.log.Error("the redaction has removed the stored results of nondeterministic events, so the state may differ from what the players saw: check the machine's state, and if it is wrong, store the correct state with Store.Save", "kind", k.name, "id", r.id)
	}
	return err
}

// write returns the engine write that stores the redacted records. It updates r.head to the head
// that the machine will have after that write.
func (r *redactor) write(ctx context.Context, log storedLog) (w engine.Write, err error) {
	stored, err := r.read(ctx, log)
	if err != nil {
		return w, err
	}
	r.replay = replay{kind: r.kind, id: r.id}
	if err := r.replay.start(r.base); err != nil {
		return w, err
	}
	h := r.head
	h.Labels, h.Derived = nil, nil // They may contain redacted data. If they stay unset, List computes them.
	h.Bytes = 0
	r.replay.chainFrom(r.base.Seq, r.base.Digest)
	r.outcomes.log = log
	err = r.replay.run(ctx, log.in(r.copied), r.replay.upTo(stored.Seq), func(e *machinelog.Entry) error {
		if err := r.next(ctx, e); err != nil {
			return fmt.Errorf("record %d: %w", e.Seq, err)
		}
		h.Bytes += uint64(len(e.Bytes))
		return r.replay.pass(e)
	})
	if err != nil {
		return w, log.explainHeld(ctx, versionOf(&stored, h), err)
	}
	w = writeRewritten(&stored, h.Digest, r.replay.chain.At())
	h.Digest = r.replay.chain.At()
	h.State, h.StateSeq = (record.StateSum{}), 0
	if !h.Deleted {
		var enc []byte
		if enc, err = r.kind.encode(r.kind.value(r.replay.st)); err == nil {
			h.State, err = sumState(r.kind, enc)
			h.StateSeq = stored.Seq
		}
		if r.kind.labels != nil && err == nil {
			h.Labels, _ = r.kind.labels(r.replay.st)
		}
	}
	w.Drop = r.drop
	if err == nil {
		w.Restore, _, err = log.restorable(ctx, r.copied.Records[:r.changed])
	}
	return w, err
}

// read reads the machine, and returns an error if it cannot be redacted.
func (r *redactor) read(ctx context.Context, log storedLog) (stored engine.Head, err error) {
	k, first, last := r.kind, r.seqs[0], r.seqs[len(r.seqs)-1]
	latest := uint64(0) // of the snapshots that stay
	stored, h, err := log.read(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
		switch {
		case e.Seq >= first: // Drop a corrupt one too, since most of its content is still there.
			r.drop = append(r.drop, e.Seq)
			r.rerun = r.rerun || e.Err == nil && isOutcome(e.Snapshot.Tags)
		case e.Err == nil:
			latest = e.Seq
		}
		return nil
	})
	if err != nil {
		return stored, err
	}
	r.head = &h
	switch {
	case first <= h.Base:
		return stored, fmt.Errorf("%w: record %d: the log starts after record %d; if the record is archived, call Unarchive first", ErrCompacted, first, h.Base)
	case last > stored.Seq && r.toEnd:
		return stored, errNoRecords
	case last > stored.Seq:
		return stored, fmt.Errorf("%w: record %d does not exist: the machine is at seq %d", ErrNoPoint, last, stored.Seq)
	case len(h.Gaps) > 0:
		return stored, fmt.Errorf("%w: cannot redact a machine whose log has gaps, such as those a recovery leaves", ErrUnsupported)
	}
	for seq := last + 1; r.toEnd && seq <= stored.Seq; seq++ {
		r.seqs = append(r.seqs, seq)
	}
	if r.base, err = log.base(ctx, h.Base); err != nil {
		return stored, err
	}
	h.Snapshot = latest
	r.copied, err = log.Copy(ctx, machinelog.Records(0, engine.All))
	return stored, wrapEngineError(k, r.id, err)
}

// next replays one record. If the record is to be redacted, next changes it first, and updates its
// bytes in both ev and r.copied.
func (r *redactor) next(ctx context.Context, ev *machinelog.Entry) error {
	k, env := r.kind, *ev.Record
	if env.Version != k.packed {
		return fmt.Errorf("%w: the record was written by version %s, but Redact requires all records to be of version %s: Compact without an archive to remove the earlier records, or Purge the machine", ErrUnsupported, unpackVersion(env.Version), k.version)
	}
	_, asked := slices.BinarySearch(r.seqs, ev.Seq)
	if asked {
		if err := r.change(ev.Seq, ev.Pos, &env); err != nil {
			return err
		}
	}
	if ev.Seq < r.seqs[0] {
		return r.outcomes.apply(ctx, &r.replay, ev.Seq, &env)
	}
	if err := r.replay.apply(ev.Seq, &env); err != nil {
		return err
	}
	value := k.value(r.replay.st)
	if phase, err := k.phaseOf(value); err != nil || phase != env.To {
		return errors.Join(err, fmt.Errorf("the machine would be in phase %q after this record, instead of %q", phase, env.To))
	}
	if err := k.valid(value); err != nil && env.Name != deletedName && env.Name != markedName {
		return fmt.Errorf("the state after this record would not be valid: %w", err)
	}
	if env.State != (record.StateSum{}) {
		enc, err := k.encode(value)
		if err == nil {
			env.State, err = sumState(k, enc)
		}
		if err != nil {
			return err
		}
	} else if !asked {
		return nil
	}
	if k.erasable {
		env.Salt = newSalt()
	}
	ev.Bytes = env.Append(nil)
	r.changed += 1 + slices.IndexFunc(r.copied.Records[r.changed:], func(a archive.Record) bool { return a.Seq == ev.Seq })
	r.copied.Records[r.changed-1].Bytes = ev.Bytes
	return nil
}

// redactRecord lets fn change a record, and puts the result into its envelope.
func redactRecord(k *kind, rec *AnyRecord, env *record.Envelope, fn func(*AnyRecord) error) (err error) {
	defer guard("the Redact callback", &err)
	if err := fn(rec); err != nil {
		return err
	}
	if rec.Actor != env.Actor && rec.Actor != "" {
		return errors.New("the actor can be removed but not replaced: the query index is not updated, so a query for the new actor would miss the record")
	}
	env.Actor, env.Because, env.Cause, env.Correlation, env.Tags, env.Error = rec.Actor, rec.Because, rec.Cause, rec.Correlation, rec.Tags, rec.Error
	if env.Report, err = redactReport(rec.Report, env); err != nil {
		return err
	}
	switch ev := rec.Event.(type) {
	case interface{ fullState() any }: // Replaced
		env.Payload, err = k.encode(ev.fullState())
	case interface{ unchanged() }:
	default:
		t, typeErr := k.typeOf(rec.Event)
		if typeErr != nil || t.name != env.Name {
			return errors.Join(typeErr, fmt.Errorf("the event must remain a %q event", env.Name))
		}
		env.Reason = reasonRedacted
		env.Payload, err = codec.Append(nil, rec.Event)
	}
	if err == nil && env.KeySum > deletionSum {
		env.KeySum, err = keySum(env.Name, env.Payload)
	}
	if env.Key = rec.Key; env.Key == "" {
		env.KeySum = 0
	}
	return err
}

// redactReport returns the report for env, a redacted record, without the texts that came from the
// application. edited is the report as the Redact callback left it. It is used only if the stored
// one is not a report of the library's, which is possible after an import.
func redactReport(edited string, env *record.Envelope) (string, error) {
	if env.Reason != reasonRestored {
		return edited, nil
	}
	rep, err := reportOf(env)
	if err != nil {
		return edited, nil
	}
	rep.Reason = env.Because
	for i := range rep.Violations {
		rep.Violations[i] = reasonRedacted
	}
	for i := range rep.Tried {
		rep.Tried[i].Err = reasonRedacted
	}
	text, err := json.Marshal(&rep)
	return string(text), err
}

// An archived segment is stale if its records have been redacted or purged since it was stored. A
// stale segment holds data that was meant to be erased, and the machine can never use it again. To
// find out whether a segment is stale, its digest is compared with the machine's records. Its
// position relative to the base of the log proves nothing: a segment after the base may belong to a
// compaction that is about to commit.

// checkRedactable returns an error if a redaction that starts at record first would leave
// unredacted records in the archive. That happens if the archive holds that record or a later one,
// and does not implement archive.Lister, which is needed to delete a single segment.
//
// Such an archive cannot list its segments either, so checkRedactable has to probe for them. Only
// records in the log can be redacted, and the archive keeps its copy of the records that Unarchive
// has put back there. Unarchive leaves a snapshot at the end of each segment that it restores. So
// for each snapshot from seq first on, checkRedactable asks the archive whether a segment ends
// there.
func (db *DB) checkRedactable(ctx context.Context, k *kind, id string, first uint64) error {
	if _, lists := db.opt.Archive.(archive.Lister); lists || db.opt.Archive == nil {
		return nil
	}
	if _, err := db.awaitDurable(ctx, k, id); err != nil {
		return err
	}
	var ends []record.Snapshot
	_, h, err := db.logOf(k, id).read(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
		if e.Err == nil && e.Seq >= first {
			ends = append(ends, record.Snapshot{Seq: e.Seq, Digest: e.Snapshot.Digest})
		}
		return nil
	})
	if err != nil || first <= h.Base { // The redaction itself reports a compacted record.
		return err
	}
	u := unarchiver{db: db, kind: k, id: id}
	for i := range ends {
		switch s, err := u.get(ctx, &ends[i]); {
		case err == nil:
			return fmt.Errorf("%w: Options.Archive holds records %d to %d, and Redact cannot delete them from the archive: implement archive.Lister, or delete the segment with those records and redact again",
				ErrUnsupported, s.After+1, s.To)
		case !errors.Is(err, ErrNotFound):
			return fmt.Errorf("look for the records in Options.Archive: %w", err)
		}
	}
	return nil
}

// redactArchive deletes the archived segments that a redaction has made stale. first is the seq of
// the first redacted record. before holds the digests of the machine's records from before the
// redaction, which help to identify the segments that belong to this database.
func (db *DB) redactArchive(ctx context.Context, k *kind, id string, first uint64, before *outsideHistory) (err error) {
	l, ok := db.opt.Archive.(archive.Lister)
	if !ok {
		return nil
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("the records are redacted, but the archive still has the old ones; call Redact again: %w", err)
		}
	}()
	all, err := listSegments(ctx, l, k.stored, id)
	if err == nil && len(all) > 0 { // Until the backup has the redaction, a restore needs the old segments.
		err = db.backup.AwaitChanges(ctx)
	}
	if err != nil {
		return err
	}
	var foreign error
	for i := range all {
		s := &all[i]
		own := db.claim.Owns(s.Owner, before.has(s.To, s.Digest))
		if s.To < first || !own && !db.claim.MayOwn(s.Owner) {
			continue
		}
		stale, err := db.isStale(ctx, k, s)
		if stale && own {
			err = deleteSegment(ctx, l, s)
		} else if stale {
			foreign = db.claim.MayBelongToOthers()
		}
		if err != nil {
			return err
		}
	}
	return foreign
}

// deleteIfStale deletes a segment that this process has stored, if it is stale.
func (db *DB) deleteIfStale(ctx context.Context, k *kind, s *archive.Segment) error {
	if stale, err := db.isStale(ctx, k, s); !stale {
		return err
	}
	if l, ok := db.opt.Archive.(archive.Lister); ok {
		return deleteSegment(ctx, l, s)
	}
	if d, ok := db.opt.Archive.(archive.Deleter); ok {
		if _, _, err := db.logOf(k, s.ID).readHead(ctx); errors.Is(err, ErrNotFound) {
			return deleteSegments(ctx, d, s.Kind, s.ID)
		}
	}
	db.log.Warn("the archive still holds a segment (a range of records) with data that Redact or Purge removed from the database: delete the segment yourself, because the library can do so only if the archive implements archive.Lister",
		"kind", k.name, "id", s.ID, "to", s.To, "digest", s.Digest)
	return nil
}

// isStale reports whether a segment is no longer part of the machine's history.
func (db *DB) isStale(ctx context.Context, k *kind, s *archive.Segment) (stale bool, err error) {
	u := unarchiver{db: db, kind: k, id: s.ID, rep: &report.Compact{}}
	log := db.logOf(k, s.ID)
	err = retryRewritten(ctx, func() error {
		seen, base, err := u.base(ctx)
		if stale = errors.Is(err, ErrNotFound); stale {
			return nil
		}
		if err == nil {
			var digest string
			digest, err = u.digestAt(ctx, base, s.To)
			stale = err == nil && !strings.HasPrefix(digest, s.Digest)
			if errors.Is(err, archive.ErrNotFound) { // Later records were removed without being archived, so the digest is unknown.
				return nil
			}
		}
		if stale { // A concurrent redaction would have made the computed digest wrong.
			err = log.unchanged(ctx, seen)
			stale = err == nil
		}
		return log.explain(ctx, seen, err)
	})
	return stale, err
}

// digestAt returns the digest of the machine's records up to seq in hex, or "" if the machine has
// fewer records. base is the base of the log, or nil if the log is complete. Earlier records are
// read from the archive.
func (u *unarchiver) digestAt(ctx context.Context, base *record.Snapshot, seq uint64) (string, error) {
	log := u.db.logOf(u.kind, u.id)
	if base == nil {
		base = new(record.Snapshot)
	}
	for base.Seq > seq {
		s, err := u.get(ctx, base)
		if err != nil {
			return "", err
		}
		if err := base.Parse(s.Base, log.Key); err != nil {
			return "", err
		}
		if base.Seq >= s.To {
			return "", fmt.Errorf("%w: the archive segment that ends at record %d starts at %d, which is not before its end", ErrCorrupt, s.To, base.Seq)
		}
		log = log.in(&machinelog.Copy{Records: s.Records})
	}
	var r replay
	r.chainFrom(base.Seq, base.Digest)
	_, err := log.Walk(ctx, r.upTo(seq).Consecutive().Raw(), func(e *machinelog.Entry) error {
		if e.Err != nil {
			return log.lost(e)
		}
		return r.pass(e)
	})
	if err != nil || r.seq < seq {
		return "", err
	}
	return fmt.Sprintf("%x", r.chain.At()), nil
}
