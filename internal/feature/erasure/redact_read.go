package erasure

import (
	"context"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A storedMachine describes a machine before the redaction.
type storedMachine struct {
	head    engine.Head
	parsed  record.Head
	corrupt []uint64 // the seqs of the snapshots that cannot be read
}

func (s *storedMachine) version() core.LogVersion { return core.LogVersionOf(&s.head, &s.parsed) }

// readHeadAndSnapshots reads the machine's head and snapshots, and returns an error if it cannot be
// redacted.
func (r *redactor) readHeadAndSnapshots(ctx context.Context) (err error) {
	r.stored = storedMachine{}
	r.snaps = map[uint64]*record.Snapshot{}
	r.amended = map[uint64]bool{}
	keep := func(e *machinelog.Entry) error {
		if e.Err != nil {
			r.stored.corrupt = append(r.stored.corrupt, e.Seq)
		} else {
			r.snaps[e.Seq] = e.KeepSnapshot()
		}
		return nil
	}
	r.stored.head, r.stored.parsed, err = r.log().Read(ctx, machinelog.Snapshots(engine.All), keep)
	if err != nil {
		return err
	}
	h := r.stored.parsed
	r.head = &h
	base := r.snaps[h.Base]
	switch {
	case r.db.Options.Archive != nil && h.Base > r.floor && r.first <= h.Base:
		return core.LostRace(core.ErrRewritten)
	case r.Game != nil:
		r.first = h.Base + 1
	case r.first <= h.Base && len(r.answers.bySeq) > 0:
		return fmt.Errorf("%w: nothing was redacted, because record %d was compacted during the redaction, so the stored states may still hold the data: save a state without it and compact again, or Purge the machine; see Store.Redact",
			savepoint.ErrCompacted, r.first)
	case r.first <= h.Base:
		return fmt.Errorf("%w: record %d: the log starts after record %d; if the record is archived, set Options.Archive to that archive",
			savepoint.ErrCompacted, r.first, h.Base)
	case slices.Max(r.Seqs) > r.stored.head.Seq:
		return fmt.Errorf("%w: record %d does not exist: the machine is at seq %d",
			savepoint.ErrNoPoint, slices.Max(r.Seqs), r.stored.head.Seq)
	}
	switch {
	case len(h.Gaps) > 0:
		return fmt.Errorf("%w: a recovery has left gaps in the log, so it cannot be redacted: Purge the machine",
			savepoint.ErrUnsupported)
	case base == nil:
		return core.Corrupt(r.Kind, r.ID, "snapshot", h.Base, machinelog.ErrMissing)
	case r.Game != nil && base.Removed == record.Archived && r.db.Options.Archive == nil:
		return fmt.Errorf("%w: nothing was changed, because the records up to %d are in an archive: set Options.Archive to it, or to an empty one if it is gone",
			savepoint.ErrCompacted, h.Base)
	}
	r.base = new(*base)
	return new(r.Kind.NewReplay(r.ID)).Start(base)
}

// readRecords reads the records up to the head in r.stored.
func (r *redactor) readRecords(ctx context.Context) error {
	k := r.Kind
	log := r.log()
	top := r.stored.head.Seq
	copied, err := log.Copy(ctx, machinelog.Records(0, top))
	if err != nil {
		return core.WrapEngineError(k, r.ID, err)
	}
	rest := copied.Records
	for len(rest) > 0 && rest[0].Seq <= r.head.Base {
		r.leftovers = append(r.leftovers, rest[0])
		rest = rest[1:]
	}
	r.records = make([]redactedRecord, 0, len(rest))
	return new(core.Replay).Run(ctx, log.In(copied), machinelog.Records(r.head.Base, top), func(e *machinelog.Entry) error {
		r.records = append(r.records, redactedRecord{Record: rest[len(r.records)]})
		return r.checkRecord(&r.records[len(r.records)-1], e.Record)
	})
}

// checkRecord sets e.withdrawn, and returns an error if e rules out any redaction. env is its
// envelope.
func (r *redactor) checkRecord(e *redactedRecord, env *record.Envelope) error {
	k := r.Kind
	e.withdrawn = env.Version > k.PackedVersion && !knowsAllOf(k, env)
	switch {
	case e.withdrawn && (k.Patched != nil || needsApply(env) || r.named(e.Seq)):
		return r.at(e.Seq).errWithdrawn()
	case k.Patched != nil && r.Game == nil && k.Upcasts(env.Version):
		return fmt.Errorf("%w: record %d was saved by version %s, and converting it needs the entire game: call Store.Redact of package keep",
			savepoint.ErrUnsupported, e.Seq, savepoint.UnpackVersion(env.Version))
	}
	return nil
}

// knowsAllOf reports whether the kind has the event and all fields of env, a newer version's
// record.
func knowsAllOf(k *core.Kind, env *record.Envelope) bool {
	_, err := k.MigrationPath(savepoint.UnpackVersion(env.Version))
	lacksFields := k.Untyped() || k.Fields.Lossy || k.Fields.Waiver.LacksFields()
	lacksEvent := env.Name[0] != '_' && k.Events[env.Name] == nil
	return err == nil && !lacksFields && !lacksEvent
}

// errWithdrawn returns the error for a withdrawn record that the redaction may have to change.
func (e *redactedRecord) errWithdrawn() error {
	return fmt.Errorf("%w: record %d was written by the newer version %s, and may hold the data: redact with that release, or Purge the machine",
		savepoint.ErrUnsupported, e.Seq, savepoint.UnpackVersion(e.was.Version))
}
