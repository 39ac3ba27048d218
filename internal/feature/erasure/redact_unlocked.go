package erasure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/codec/carry"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// This file prepares a redaction while the game goes on. The invariants are:
//
//  1. The callback runs under the lock, once for each record; see answers.
//  2. Moves that are made in the meantime are redacted like the earlier ones.
//  3. The latest record is followed only under the lock that also covers the commit. Until then it
//     may still get a snapshot or a digest, and its treatment depends on the next one.
//  4. If anything else has changed that the replay has passed, the redaction starts again.
//  5. It ends, however fast the game is played: it slows the moves down if they outpace it, and in
//     the end keeps the lock.
//  6. Other redactions and compactions wait for it, unless another process runs them; see logLock.

var (
	// lockedRecords is how many records are left to the lock that covers the commit.
	lockedRecords = threshold.New[uint64]("erasure.lockedRecords", 4, 1)
	// turnRecords is the most records that one turn edits or follows.
	turnRecords = threshold.New("erasure.turnRecords", 256, 1)
	// maxPreparations is how often a redaction starts again before it keeps the lock throughout.
	maxPreparations = threshold.New("erasure.maxPreparations", 3, 1)
)

// turnTime is the time after which a turn follows no further record.
const turnTime = 10 * time.Millisecond

// errOutdated ends an attempt whose preparation no longer fits the machine. No caller sees it.
var errOutdated = errors.New("the machine has changed during the redaction")

// suitsUnlocked reports whether the machine may be written to during the redaction, and whether that
// is worthwhile. An application that saves states would save the data again from the current one.
func (r *redactor) suitsUnlocked(ctx context.Context) bool {
	if r.Kind.Patched != nil || r.stored.head.Seq-r.head.Base <= lockedRecords {
		return false
	}
	last := r.Seqs[len(r.Seqs)-1]
	if last == r.head.Base+1 { // Games with events often begin with a saved state too.
		return true
	}
	env, _, err := r.log().Record(ctx, last)
	return err == nil && !isSaved(last, &env)
}

// isSaved reports whether env holds a state that the application has stored.
func isSaved(seq uint64, env *record.Envelope) bool {
	_, _, copied := history.CopiedFrom(seq, env)
	return env.Name == record.Replaced && !copied && !env.IsRepairedState()
}

// rewriteUnlocked continues rewriteLog after that has released the lock.
func (r *redactor) rewriteUnlocked(ctx context.Context, started time.Time) error {
	replay, err := r.prepare(ctx)
	if err != nil {
		return r.unlessOutdated(ctx, r.refusal(err))
	}
	commit := func(ctx context.Context, m *core.Machine) (*core.Ack, error) {
		if err := replay.catchUp(ctx); err != nil {
			return nil, r.unlessOutdated(ctx, err)
		}
		return replay.commit(ctx, m, started)
	}
	return r.db.Rewrite(ctx, r.Kind.At(r.ID), core.Rewriting{Queue: commit})
}

// unlessOutdated returns err, or errOutdated if a rewrite of the log may have caused it.
func (r *redactor) unlessOutdated(ctx context.Context, err error) error {
	if !r.final && errors.Is(r.log().Explain(ctx, r.stored.version(), err), core.ErrRewritten) {
		return errOutdated
	}
	return err
}

// prepare reads and edits the log, and follows all but its latest records.
func (r *redactor) prepare(ctx context.Context) (*redactedReplay, error) {
	if err := r.readRecords(ctx); err != nil {
		return nil, err
	}
	// The frame of an iterator would make a wait for the lock look like a nested call.
	for _, seqs := range slices.Collect(slices.Chunk(r.Seqs, turnRecords)) {
		if err := r.whileLocked(ctx, func() error { return r.edit(seqs) }); err != nil {
			return nil, err
		}
	}
	replay, err := r.startReplay()
	if err != nil {
		return nil, err
	}
	return replay, replay.approach(ctx)
}

// whileLocked calls fn with the machine's lock held.
func (r *redactor) whileLocked(ctx context.Context, fn func() error) error {
	queue := func(context.Context, *core.Machine) (*core.Ack, error) { return nil, fn() }
	return r.db.Rewrite(ctx, r.Kind.At(r.ID), core.Rewriting{Queue: queue, DryRun: true})
}

// approach follows the records in turns, until few are left or the players cannot be caught up with.
func (r *redactedReplay) approach(ctx context.Context) (err error) {
	const lead = 4 // The replay has to be this many times as fast as the players.
	turn := func() error { return r.takeTurn(ctx) }
	for latest := r.known; latest-r.done > lockedRecords; {
		if r.done+1 == r.top() {
			if err := r.catchUp(ctx); err != nil {
				return err
			}
		}
		switch moves := latest - r.known; {
		case moves > max(r.known-r.head.Base, uint64(turnRecords)*lead*lead):
			return nil
		case moves*lead > r.done-r.start:
			err = r.whileLocked(ctx, turn)
		default:
			err = turn()
		}
		if err != nil {
			return err
		}
		head, h, err := r.log().ReadHead(ctx)
		if err == nil {
			err = r.stored.version().Check(&head, &h)
		}
		if err != nil {
			return err
		}
		latest = head.Seq
	}
	return nil
}

// takeTurn follows some records, but not the latest one that has been read.
func (r *redactedReplay) takeTurn(ctx context.Context) error {
	end := min(r.done+uint64(turnRecords), r.top()-1)
	for began := time.Now(); r.done < end; {
		if err := r.followNext(ctx); err != nil {
			return err
		}
		if time.Since(began) > turnTime {
			break
		}
	}
	return nil
}

// catchUp reads what has been written to the machine since it was last read.
func (r *redactedReplay) catchUp(ctx context.Context) error {
	var stored storedMachine
	var snaps map[uint64]*record.Snapshot
	err := r.log().RetryPruned(ctx, func() (err error) {
		stored, snaps, err = r.readStored(ctx)
		return err
	})
	if err != nil {
		return err
	}
	if r.outdatedBy(&stored) {
		return errOutdated
	}
	for seq := range r.snaps {
		if snaps[seq] == nil {
			delete(r.snaps, seq)
		}
	}
	for seq, s := range snaps {
		if seq > r.done {
			r.snaps[seq] = s
		}
		isNew := r.stored.snapshots[seq] == nil
		if isNew && seq <= r.known && record.IsStateTail(s.State) { // checkLate covers only later records.
			return errOutdated
		}
	}
	r.adoptHead(stored.parsed)
	r.stored = stored
	top := r.top()
	if err := r.readRecords(ctx); err != nil {
		return err
	}
	for e := r.at(top + 1); e != nil; e = r.at(e.Seq + 1) {
		needsRebuilt := e.was.Reason == record.Rebuilt || (r.rebuilt != nil && e.mayBeRebuilt())
		if needsRebuilt || (r.history == nil && e.was.Recorded()) {
			return errOutdated
		}
		if r.history != nil {
			r.noteStaying(e)
		}
	}
	if r.olderSumsFrom != 0 {
		r.dropOlderSums(max(r.olderSumsFrom, r.done+1))
	}
	r.expectSources()
	r.keepSource(r.done)
	return nil
}

// outdatedBy reports whether now differs from r.stored in something that the replay has passed.
// Snapshots may have been pruned, apart from the latest one.
func (r *redactedReplay) outdatedBy(now *storedMachine) bool {
	was, h := &r.stored.parsed, &now.parsed
	switch {
	case now.version() != r.stored.version(), h.Base != was.Base, len(h.Gaps) > 0:
		return true
	case now.snapshots[h.Base] == nil:
		return true
	case h.Snapshot != was.Snapshot && h.Snapshot <= r.done:
		return true
	case !sameSum(was, h) && h.StateSeq != 0 && h.StateSeq <= r.done:
		return true
	}
	for seq, b := range now.snapshots {
		if seq <= r.done && !bytes.Equal(b, r.stored.snapshots[seq]) {
			return true
		}
	}
	return false
}

// sameSum reports whether two heads have the same digest of the same state.
func sameSum(a, b *record.Head) bool { return a.StateSeq == b.StateSeq && a.State == b.State }

// adoptHead replaces r.head by h, a later one than in r.stored, and keeps what the replay has changed.
func (r *redactedReplay) adoptHead(h record.Head) {
	if sameSum(&h, &r.stored.parsed) {
		h.State = r.head.State
		h.StateSeq = r.head.StateSeq
	}
	h.Digest = r.head.Digest
	h.Bytes = r.head.Bytes
	h.DoubtfulSums = h.DoubtfulSums || r.head.DoubtfulSums
	*r.head = h
}

// isLate reports whether e was written after the redaction began, so that the caller could not list it.
func (r *redactor) isLate(e *redactedRecord) bool { return r.Game == nil && e.Seq > r.answers.top }

// noteLateMention remembers e if it is a late record with removed text. It stays, as it would if it
// had waited for the redaction.
func (r *redactor) noteLateMention(e *redactedRecord) {
	if !r.isLate(e) {
		return
	}
	texts := metadataOf(&e.was)
	if e.was.Name != record.Replaced { // A state is redacted or refused.
		texts = append(texts, carry.Gained(nil, e.was.Payload)...)
	}
	hasRemoved := func(text string) bool { return r.changes.Finds(text) || mentionsAny(text, r.lostMetadata) }
	if slices.ContainsFunc(texts, hasRemoved) {
		r.lateMentions = append(r.lateMentions, e.Seq)
	}
}

// adviseIfLate adds the remedy to err, the failure of e after the redaction, if e is a late record.
// Its write has succeeded, and only the caller knows how to change it.
func (r *redactor) adviseIfLate(e *redactedRecord, err error) error {
	if !r.isLate(e) {
		return err
	}
	return fmt.Errorf("%w: nothing was changed, because record %d was written during the redaction, and needs the data: %w; stop such moves, and redact again with that record and any like it listed too",
		savepoint.ErrUnsupported, e.Seq, err)
}

// checkLate returns an error if e, the next record, has copied a state that the replay has not kept,
// or is a late state in which the application has saved the data again.
func (r *redactedReplay) checkLate(e *redactedRecord) error {
	missing := func(seq uint64) bool { return r.sources[seq][0] == nil }
	if e.Seq > r.known && slices.ContainsFunc(r.sourcesOf(e), missing) {
		return errOutdated
	}
	if !r.isLate(e) || !isSaved(e.Seq, &e.was) {
		return nil
	}
	saved, err := r.inCurrentVersion(e.Seq, e.was.Version, e.was.Payload)
	if err != nil {
		return err
	}
	before, after := r.states()
	if carry.Remains(saved, before, after) || r.changes.Reveals(saved, after) {
		return fmt.Errorf("%w: nothing was changed, because record %d was saved during the redaction, and may hold the data: list that record too",
			savepoint.ErrUnsupported, e.Seq)
	}
	return nil
}
