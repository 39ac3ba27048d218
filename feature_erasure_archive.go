package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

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
// the first redacted record. proof holds the digests of the machine's records from before the
// redaction, which help to identify the segments that belong to this database. If keys is set, the
// earlier segments lose the idempotency keys that the redaction has dropped.
func (db *DB) redactArchive(ctx context.Context, k *kind, id string, first uint64, keys bool, proof *ownershipProof) (err error) {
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
	var staying []*archive.Segment
	for i := range all {
		s := &all[i]
		own := db.claim.Owns(s.Owner, proof.matches(s.To, s.Digest))
		if own && s.To < first && keys {
			staying = append(staying, s)
		}
		if s.To < first { // None of its records has changed.
			continue
		}
		if !own && !db.claim.MayOwn(s.Owner) { // It belongs to another database.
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
	slices.SortFunc(staying, func(a, b *archive.Segment) int { return cmp.Compare(a.To, b.To) })
	var run archivedRun
	for _, s := range staying {
		if err := db.dropArchivedKeys(ctx, k, s, &run); err != nil && !errors.Is(err, ErrNotFound) {
			return fmt.Errorf("remove idempotency keys from the segment that ends at record %d: %w", s.To, err)
		}
	}
	return foreign
}

// mayDropKeys reports whether the redaction clears an actor, or may repeat one that has.
func (r *redactor) mayDropKeys() bool {
	return len(r.actors) > 0 || slices.ContainsFunc(r.seqs, func(seq uint64) bool {
		was := &r.at(seq).was
		if was.Actor != "" {
			return false
		}
		// Redact does not change the reason of the library's own records.
		return was.Reason == reasonRedacted || was.Name[0] == '_'
	})
}

// An archivedRun is a range of records that are all in the archive.
type archivedRun struct{ after, to uint64 }

// dropArchivedKeys adds a segment to run, and removes the keys of the records before the run from
// its base, unless the machine still remembers them. It does not depend on which actors were
// cleared, because a repeated Redact no longer knows that.
func (db *DB) dropArchivedKeys(ctx context.Context, k *kind, listed *archive.Segment, run *archivedRun) (err error) {
	defer guard("Archive.Get", &err)
	u := unarchiver{db: db, kind: k, id: listed.ID, rep: &report.Compact{}}
	var live *record.Snapshot
	err = retryRewritten(ctx, func() error {
		seen, base, err := u.base(ctx)
		live = base
		return db.logOf(k, u.id).explain(ctx, seen, err)
	})
	if err != nil || live == nil {
		return err
	}
	forgotten := func(key record.Key) bool {
		beforeRun := key.Seq <= min(run.after, live.Seq)
		sameName := func(l record.Key) bool { return l.Name == key.Name }
		return beforeRun && !slices.ContainsFunc(live.Keys, sameName)
	}
	// The second round reads the segment back, to check that the Put has replaced it.
	for stored := false; ; stored = true {
		var base record.Snapshot
		s, err := db.opt.Archive.Get(ctx, listed.Kind, listed.ID, listed.To, listed.Digest)
		if err == nil {
			err = db.openSegment(ctx, s)
		}
		if err == nil {
			err = base.Parse(s.Base, k.keyOf(u.id))
		}
		if base.Seq > run.to {
			run.after = base.Seq
		}
		run.to = listed.To
		switch {
		case errors.Is(err, archive.ErrNotFound):
			return nil
		case err != nil || !slices.ContainsFunc(base.Keys, forgotten):
			return err
		case stored:
			return fmt.Errorf("%w: Archive.Put has not replaced it: call Unarchive, and delete the segment", ErrUnsupported)
		}
		base.Keys = slices.DeleteFunc(base.Keys, forgotten)
		s.Base = base.Append(nil, k.keyOf(u.id))
		s.Owner = listed.Owner
		if s, err = db.sealSegment(ctx, s); err == nil {
			err = putSegment(ctx, db.opt.Archive, s)
		}
		if err == nil { // The Put must not undo another Redact, or a Purge.
			err = db.deleteIfStale(context.WithoutCancel(ctx), k, listed)
		}
		if err != nil {
			return err
		}
	}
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
		stale = errors.Is(err, ErrNotFound)
		if stale {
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
