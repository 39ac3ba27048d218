package erasure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec/carry"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/archiving"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Redaction says what to change: either some records, or all states of a game of package keep.
type Redaction struct {
	Seqs []uint64                         // the records to change
	Edit func(*savepoint.AnyRecord) error // called for each of them
	Game *bridge.Redaction                // set instead of Seqs and Edit, for package keep

	// These two are as in savepoint.RedactOptions.
	EditState  func(value any, m savepoint.Meta) error
	Everywhere bool

	// Edited holds the results of Game.Edit for snapshots, and is kept across attempts. It must not
	// be nil if Game is set.
	Edited map[ShownState][2][]byte
}

func (r *Redaction) hasOptions() bool { return r.EditState != nil || r.Everywhere }

// Redact implements Store.Redact: it rewrites a machine's records and the states derived from them,
// and removes the old data from the archive and the mirrors. unchecked is as in [repair.Result].
func Redact(ctx context.Context, db *core.DB, k *core.Kind, id string, what Redaction) (unchecked bool, err error) {
	what.Seqs = slices.Compact(slices.Sorted(slices.Values(what.Seqs)))
	proof := OwnershipProofOf(ctx, db, k, id)
	var r redactor
	for n := 1; ; n++ {
		r = redactor{db: db, Upcaster: core.Upcaster{Kind: k, ID: id}, Redaction: what}
		err = r.run(ctx)
		if r.called || !core.ReadAgain(ctx, n, err) {
			break
		}
	}
	if err == nil && r.head != nil {
		archiveErr := redactArchive(ctx, db, k, id, r.first, r.mayDropKeys(), proof)
		mirrorErr := ForgetMirroredBefore(ctx, db, k.KeyOf(id), proof)
		err = errors.Join(archiveErr, mirrorErr)
	}
	if err == nil && r.head != nil { // The log replays, and the cause of an earlier failure may quote it.
		db.Unquarantine(k, id)
	}
	if r.head != nil { // The state has changed without a draft.
		k.Timers.Recheck(id)
	}
	if err == nil {
		err = ForgetDamagesOf(ctx, db, k, id)
	}
	if err == nil && db.Options.VacuumAtPurge {
		err = VacuumPurged(ctx, db)
	}
	if err != nil {
		return false, savepoint.Outwardf("redact %s %.60q: %w", k.Name, id, err)
	}
	return r.unchecked, nil
}

// reasonRedacted is the reason of an event that Redact has changed.
const reasonRedacted = record.Redacted

var errNothingToRedact = fmt.Errorf("%w: the SnapshotOnly strategy keeps no records to redact: instead, save a state without the data to be erased, and delete the snapshots before it",
	savepoint.ErrUnsupported)

// A redactor redacts one machine. It reads the log into memory, lets the caller edit it (edit.go),
// brings the library's copies in line (copies.go), and writes the result.
type redactor struct {
	db *core.DB
	core.Upcaster
	Redaction
	called bool   // the callback may keep state, so the redaction is not retried once it has run
	floor  uint64 // the base of the log after unarchive
	first  uint64 // the first record that changes

	head    *record.Head
	base    *record.Snapshot            // as it was before the redaction
	copied  *machinelog.Copy            // all stored records
	records []redactedRecord            // those after the base
	snaps   map[uint64]*record.Snapshot // the intact snapshots that stay
	amended map[uint64]bool             // which of them have changed
	drop    []uint64

	changes      carry.Changes
	actors       []string // that were cleared
	unredactable []string // the copies that cannot be redacted

	diverges   bool // one of those copies differs from the result of a replay
	unchecked  bool // as in repair.Result
	dropsNewer bool // values of a newer release may be lost, because the callback cannot see them

	unseen map[string]storedPlace // the strings that a migration hides from the callback
}

// A redactedRecord is a record before and after a redaction.
type redactedRecord struct {
	*archive.Record // in redactor.copied
	was, now        record.Envelope
	edit            carry.Pair // the payload that the callback got and left, if it was called
	recorded        []byte     // the redacted state, if this is the last of consecutive recorded events
}

// at returns record seq, or nil if it is not in the log.
func (r *redactor) at(seq uint64) *redactedRecord {
	if seq <= r.head.Base || seq-r.head.Base > uint64(len(r.records)) {
		return nil
	}
	return &r.records[seq-r.head.Base-1]
}

// run performs the redaction. It holds the machine's lock until the write is durable.
func (r *redactor) run(ctx context.Context) error {
	db := r.db
	k := r.Kind
	if !savepoint.KeepsEvents(k.Strategy) {
		return errNothingToRedact
	}
	if r.hasOptions() && k.Patched != nil {
		return fmt.Errorf("%w: games of package keep have no recorded states: omit -everywhere, or call Store.Redact of package keep",
			savepoint.ErrUnsupported)
	}
	if r.hasOptions() && len(r.Seqs) == 0 {
		return fmt.Errorf("%w: RedactOptions apply from the first record in seqs, which is empty: list a record",
			savepoint.ErrUnsupported)
	}
	if r.Game == nil && len(r.Seqs) == 0 {
		return nil
	}
	if err := r.unarchive(ctx); err != nil {
		return err
	}
	r.first = r.floor + 1
	if r.Game == nil {
		r.first = r.Seqs[0]
	}
	check := func() error { return checkRedactable(ctx, db, k, r.ID, r.first) }
	if err := db.LogOf(k, r.ID).RetryPruned(ctx, check); err != nil {
		return err
	}
	if err := r.editBaseEarly(ctx); err != nil {
		return err
	}
	ack := core.NewAck(core.OpCompact, time.Now())
	queue := func(ctx context.Context, m *core.Machine) (*core.Ack, error) {
		w, err := r.buildWrite(ctx, db.LogOf(k, r.ID))
		if err == nil {
			err = archiving.FitsRestore(db, &w)
		}
		if err == nil { // Only the engine can reject the write now.
			err = db.Mirrors.Forget(ctx, db.CommitContext, m.Key)
		}
		if err != nil {
			return nil, err
		}
		m.Forget()
		k.TellKeepChanged(r.ID, !r.head.Deleted)
		return db.PushHead(m, r.head, w, ack), nil
	}
	if err := db.Rewrite(ctx, k.At(r.ID), core.Rewriting{Queue: queue}); err != nil {
		return err
	}
	db.Log.Info("records were redacted", "kind", k.Name, "id", r.ID, "from", r.first, "records", r.Seqs)
	if r.unchecked {
		db.Log.Warn(repair.UncheckedForms, "kind", k.Name, "id", r.ID)
	}
	if r.dropsNewer {
		db.Log.Warn("a machine was redacted after a rollback, so it may have lost the values of fields that this release lacks: check it when you deploy the newer release again",
			"kind", k.Name, "id", r.ID)
	}
	if r.Game == nil && len(r.actors) > 0 && r.snaps[r.head.Base].Removed == record.Archived {
		db.Log.Warn("an actor was redacted, but may also appear in earlier records, which are archived: call Unarchive to find them, and redact them too",
			"kind", k.Name, "id", r.ID, "to", r.head.Base)
	}
	return nil
}

// buildWrite returns the engine write that stores the redaction. It updates r.head to the head that
// the machine will have after that write.
func (r *redactor) buildWrite(ctx context.Context, log core.StoredLog) (w engine.Write, err error) {
	stored, err := r.readHeadAndSnapshots(ctx, log)
	if err != nil {
		return w, err
	}
	h := r.head
	digest := r.head.Digest
	handedBackWithLoss := h.HandedBack && r.Kind.Fields.Waiver.LacksFields()
	r.dropsNewer = r.Kind.DropsFieldsOf(h) || handedBackWithLoss
	if err := r.readRecords(ctx, log, stored.Seq); err != nil {
		return w, log.ExplainHeld(ctx, core.LogVersionOf(&stored, h), err)
	}
	if err = r.edit(); err == nil {
		r.clearKeys()
		r.clearKeepPaths()
		err = r.followCopies(ctx)
	}
	if err == nil {
		r.listUnseen()
		err = r.listLeftovers(ctx)
	}
	if len(r.unredactable) > 0 {
		err = fmt.Errorf("%w: nothing was changed, because the data would remain in %s: %sreplace entire strings and change nothing else, or Purge the machine; see Store.Redact",
			savepoint.ErrUnsupported, strings.Join(r.unredactable, ", "), r.furtherAdvice(err))
	}
	if err != nil {
		return w, err
	}
	w = core.WriteRewritten(&stored, digest, h.Digest)
	for _, seq := range slices.Sorted(maps.Keys(r.snaps)) {
		s := r.snaps[seq]
		h.Snapshot = seq
		keysChanged := r.redactKeys(s)
		if keysChanged || r.amended[seq] {
			w.Snapshots = append(w.Snapshots, engine.Snapshot{Seq: seq, Bytes: s.Append(nil, log.Key)})
		}
	}
	w.Drop = r.drop
	end := len(r.copied.Records)
	for i := len(r.records) - 1; i >= 0 && !r.records[i].changed(); i-- {
		end--
	}
	w.Restore, _, err = log.Restorable(ctx, r.copied.Records[:end])
	return w, err
}

// changed reports whether the redaction has changed the record's stored form.
func (e *redactedRecord) changed() bool {
	return !bytes.Equal(e.was.Append(nil), e.now.Append(nil))
}

// readHeadAndSnapshots reads the machine's head and snapshots, and returns an error if it cannot be
// redacted.
func (r *redactor) readHeadAndSnapshots(ctx context.Context, log core.StoredLog) (stored engine.Head, err error) {
	r.snaps = map[uint64]*record.Snapshot{}
	r.amended = map[uint64]bool{}
	stored, h, err := log.Read(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
		if e.Err == nil {
			r.snaps[e.Seq] = e.KeepSnapshot()
		} else if e.Seq >= r.first { // Most of its content is still there.
			r.drop = append(r.drop, e.Seq)
		}
		return nil
	})
	if err != nil {
		return stored, err
	}
	r.head = &h
	base := r.snaps[h.Base]
	switch {
	case r.db.Options.Archive != nil && h.Base > r.floor && r.first <= h.Base:
		return stored, core.LostRace(core.ErrRewritten)
	case r.Game != nil:
		r.first = h.Base + 1
	case r.first <= h.Base:
		return stored, fmt.Errorf("%w: record %d: the log starts after record %d; if the record is archived, set Options.Archive to that archive",
			savepoint.ErrCompacted, r.first, h.Base)
	case slices.Max(r.Seqs) > stored.Seq:
		return stored, fmt.Errorf("%w: record %d does not exist: the machine is at seq %d",
			savepoint.ErrNoPoint, slices.Max(r.Seqs), stored.Seq)
	}
	switch {
	case len(h.Gaps) > 0:
		return stored, fmt.Errorf("%w: a recovery has left gaps in the log, so it cannot be redacted: Purge the machine",
			savepoint.ErrUnsupported)
	case base == nil:
		return stored, core.Corrupt(r.Kind, r.ID, "snapshot", h.Base, machinelog.ErrMissing)
	case r.Game != nil && base.Removed == record.Archived && r.db.Options.Archive == nil:
		return stored, fmt.Errorf("%w: nothing was changed, because the records up to %d are in an archive: set Options.Archive to it, or to an empty one if it is gone",
			savepoint.ErrCompacted, h.Base)
	}
	r.base = new(*base)
	return stored, new(r.Kind.NewReplay(r.ID)).Start(base)
}

// readRecords reads the log, whose latest record is top.
func (r *redactor) readRecords(ctx context.Context, log core.StoredLog, top uint64) (err error) {
	k := r.Kind
	if r.copied, err = log.Copy(ctx, machinelog.Records(0, top)); err != nil {
		return core.WrapEngineError(k, r.ID, err)
	}
	rest := r.copied.Records
	return new(core.Replay).Run(ctx, log.In(r.copied), machinelog.Records(r.head.Base, top), func(e *machinelog.Entry) error {
		env := e.KeepRecord()
		switch v := env.Version; {
		case v > k.PackedVersion && !knowsAllOf(k, &env):
			return fmt.Errorf("%w: record %d was written by the newer version %s: redact with that release, or Purge the machine",
				savepoint.ErrUnsupported, e.Seq, savepoint.UnpackVersion(v))
		case k.Patched != nil && r.Game == nil && k.Upcasts(v):
			return fmt.Errorf("%w: record %d was saved by version %s, and converting it needs the entire game: call Store.Redact of package keep",
				savepoint.ErrUnsupported, e.Seq, savepoint.UnpackVersion(v))
		}
		for rest[0].Seq < e.Seq {
			rest = rest[1:]
		}
		r.records = append(r.records, redactedRecord{Record: &rest[0], was: env, now: env})
		return nil
	})
}

// knowsAllOf reports whether the kind has the event and all fields of env, a newer version's
// record.
func knowsAllOf(k *core.Kind, env *record.Envelope) bool {
	_, err := k.MigrationPath(savepoint.UnpackVersion(env.Version))
	lacksFields := k.Untyped() || k.Fields.Lossy || k.Fields.Waiver.LacksFields()
	lacksEvent := env.Name[0] != '_' && k.Events[env.Name] == nil
	return err == nil && !lacksFields && !lacksEvent
}

// listUnredactable lists a record or a snapshot that cannot be redacted, which fails the redaction.
func (r *redactor) listUnredactable(part string, seq uint64, why error) {
	r.unredactable = append(r.unredactable, fmt.Sprintf("%s %d (%v)", part, seq, why))
}

// furtherAdvice returns the remedies for a changed rule, and for a machine that is stored in an
// older version. Neither helps if the redaction has ended with errListed, at a recorded state.
func (r *redactor) furtherAdvice(err error) (advice string) {
	if !r.Kind.ReplaysApply() || errors.Is(err, errListed) {
		return ""
	}
	if r.diverges {
		advice = "keep the old rule in a branch on Meta.Version if Apply has changed, "
	}
	if r.Kind.Upcasts(r.head.Version) {
		advice += "migrate the machine first, "
	}
	return advice
}
