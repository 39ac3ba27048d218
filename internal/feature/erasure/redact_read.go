package erasure

import (
	"cmp"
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
	tails   []uint64 // the tailStarts of the snapshots in redactor.earlier

	firstLeftover, lastLeftover uint64 // the records up to the base; 0 if there are none
}

func (s *storedMachine) version() core.LogVersion { return core.LogVersionOf(&s.head, &s.parsed) }

// readHeadAndSnapshots reads the machine's head and snapshots, and returns an error if it cannot be
// redacted.
func (r *redactor) readHeadAndSnapshots(ctx context.Context) (err error) {
	r.stored = storedMachine{}
	r.snaps = map[uint64]*record.Snapshot{}
	r.earlier = nil
	r.amended = map[uint64]bool{}
	r.records = map[uint64]*redactedRecord{}
	keep := func(e *machinelog.Entry) error {
		switch {
		case e.Err != nil:
			r.stored.corrupt = append(r.stored.corrupt, e.Seq)
		case e.Seq < r.first && r.Game == nil:
			r.earlier = append(r.earlier, e.Seq)
			r.stored.tails = append(r.stored.tails, tailStarts(e.Snapshot.State)...)
		default:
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
	r.holdSnapshots(h.Base, h.Base)
	base := r.snaps[h.Base]
	switch {
	case r.db.Options.Archive != nil && r.previews && r.first <= h.Base:
		return fmt.Errorf("%w: record %d: the log now starts after record %d: run the command again",
			savepoint.ErrCompacted, r.first, h.Base)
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

// checkRecords reads the records up to the head in r.stored, and returns an error if one of them
// rules out the redaction.
func (r *redactor) checkRecords(ctx context.Context) error {
	s := &r.stored
	log := r.log()
	_, _, err := log.Read(ctx, machinelog.Records(0, r.head.Base).Raw(), func(e *machinelog.Entry) error {
		s.firstLeftover, s.lastLeftover = cmp.Or(s.firstLeftover, e.Seq), e.Seq
		return e.Err
	})
	if err == nil {
		err = new(core.Replay).Run(ctx, log, machinelog.Records(r.head.Base, r.top()), func(e *machinelog.Entry) error {
			return r.checkRecord(e.Seq, e.Record)
		})
	}
	return r.explainRead(ctx, err)
}

// explainRead returns the error for a read of the log that has ended with err, which may be nil.
func (r *redactor) explainRead(ctx context.Context, err error) error {
	if r.previews {
		return r.log().Explain(ctx, r.stored.version(), err)
	}
	return r.log().ExplainHeld(ctx, r.stored.version(), err)
}

// checkRecord returns an error if env, which is record seq, rules out any redaction.
func (r *redactor) checkRecord(seq uint64, env *record.Envelope) error {
	k := r.Kind
	switch {
	case isWithdrawn(k, env) && (k.Patched != nil || needsApply(env) || r.named(seq)):
		return errWithdrawn(seq, env)
	case k.Patched != nil && r.Game == nil && k.Upcasts(env.Version):
		return fmt.Errorf("%w: record %d was saved by version %s, and converting it needs the entire game: call Store.Redact of package keep",
			savepoint.ErrUnsupported, seq, savepoint.UnpackVersion(env.Version))
	}
	return nil
}

// isWithdrawn reports whether a newer version has written env with an event or a field that the
// kind lacks.
func isWithdrawn(k *core.Kind, env *record.Envelope) bool {
	return env.Version > k.PackedVersion && !knowsAllOf(k, env)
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
func errWithdrawn(seq uint64, env *record.Envelope) error {
	return fmt.Errorf("%w: record %d was written by the newer version %s, and may hold the data: redact with that release, or Purge the machine",
		savepoint.ErrUnsupported, seq, savepoint.UnpackVersion(env.Version))
}
