package rehearsal

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/feature/closing/tails"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/findings"
	"github.com/liap-tui/savepoint/internal/feature/verification"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// The budget of CheckStart for one kind.
const (
	startSearch   = 4096     // the kind's latest records that are read to find machines
	startMachines = 16       // from each source; see startSample
	startWork     = 10_000   // the records that are replayed, if the states are small
	workBytes     = 16 << 10 // a record counts once more for each such part of its state
	recordedBytes = 1 << 10  // the same for a recorded move, whose state is decoded and compared
)

// CheckStart returns the problems that a rehearsal finds in the rules of k, which is being
// registered. It replays only a small sample, and leaves out the machines that it cannot read.
func CheckStart(ctx context.Context, db *core.DB, k *core.Kind) (problems []string) {
	if !k.ReplaysApply() {
		return nil
	}
	r := rehearser{db: db, log: slog.New(slog.DiscardHandler), rep: new(findings.Report)}
	p := plan{unsteady: map[string]bool{}}
	var trials []trial
	ids := startSample(ctx, db, k)
	work := startWork
	for i, id := range ids {
		var t trial
		err := parallel.Contain(func() error {
			return db.Callbacks.Run(func() error { return t.tryLatest(ctx, &r, k, id, len(ids)-i, &work) })
		})
		if core.IsOutage(err) || core.IsKeyUnreadable(err) { // Each further machine might wait for a timeout.
			break
		}
		p.addUnsteady(t.Outcomes)
		p.addUnsteady(t.Varying) // They would differ in any build.
		if t.err = err; t.id != "" && t.concernsRules(k) {
			trials = append(trials, t)
		}
	}
	r.judge(k, trials, p.unsteady)
	for i, err := range r.rep.Problems {
		// The first machine with each cause has the remedy.
		if i == 0 || err.ID == "" || errors.As(err.Err, new(errs.Remedy)) {
			problems = append(problems, err.WithoutKind())
		}
	}
	return problems
}

// startSample returns the IDs of the machines that have finished last and of those that were played
// last, in turn. If there are none among the database's latest records, it takes the first by ID.
// Failed reads say nothing about the release, so they only make the sample smaller.
func startSample(ctx context.Context, db *core.DB, k *core.Kind) (ids []string) {
	var played []string
	prefix := k.KeyOf("")
	if last, err := db.Catalog.LastPosition(ctx); err == nil && last > 0 {
		read := 0
		q := engine.Query{After: last - min(last, sampleWindow), Newest: true, Kind: k.Number}
		_ = db.SealedEngine().Query(ctx, q, func(r engine.Record) error {
			if id, ofKind := strings.CutPrefix(r.Machine, prefix); ofKind && !slices.Contains(played, id) {
				played = append(played, strings.Clone(id))
			}
			read++
			return core.StopUnless(read < startSearch && len(played) < startMachines)
		})
	}
	if len(played) == 0 {
		for h, err := range heads.Sample(ctx, db.SealedEngine(), prefix, startMachines) {
			if err == nil {
				ids = append(ids, strings.Clone(h.ID))
			}
		}
		return ids
	}
	finished, _ := recentlyFinished(ctx, db, k, 0)
	for i := range startMachines {
		for _, source := range [][]string{played, finished} {
			if i < len(source) && !slices.Contains(ids, source[i]) {
				ids = append(ids, source[i])
			}
		}
	}
	return ids
}

// tryLatest replays the latest moves of a machine, and subtracts that from *work, which it shares
// with the following machines. left counts them and this one. It leaves t zero if it replays nothing.
func (t *trial) tryLatest(ctx context.Context, r *rehearser, k *core.Kind, id string, left int, work *int) error {
	log := r.db.LogOf(k, id)
	stored, h, err := log.ReadHead(ctx)
	seq := stored.Seq
	withdrawn := h.Version > k.PackedVersion // A load checks its last moves.
	// A rollback lowers the version in the head, but not in the records.
	givenUp := k.GivesUp(h.Version) && !k.Reuses(k.PackedVersion)
	if err != nil || h.Deleted || withdrawn || seq <= h.Base || (givenUp && !tails.Has(&h, seq)) {
		return err
	}
	// A replay starts at a snapshot. It takes the closest one, and earlier ones within its share.
	after, cost, weight := seq, 0, 1
	if h.Recorded { // Its state may have outgrown all snapshots.
		latest, err := log.RecordedSnapshot(ctx, seq)
		if latest == nil {
			return err
		}
		weight += len(latest.State) / recordedBytes
	}
	_, err = log.Walk(ctx, machinelog.Snapshots(seq).Backward(true), func(e *machinelog.Entry) error {
		if e.Err != nil || e.Seq < h.Base {
			return engine.Stop
		}
		weight = max(weight, 1+len(e.Snapshot.State)/workBytes)
		if e.Seq == seq || record.IsStateTail(e.Snapshot.State) {
			return nil
		}
		if cost > 0 && int(seq-e.Seq)*weight > *work/left {
			return engine.Stop
		}
		after, cost = e.Seq, int(seq-e.Seq)*weight
		return nil
	})
	if err != nil || cost == 0 || *work < weight {
		return err
	}
	if r.db.OtherProcessor(ctx, k, id, after, seq) != "" {
		return nil
	}
	span := verification.Span{After: after, To: engine.All}
	var latest *core.LoadedState
	if cost > *work { // Digests and recorded states may still tell something about the first moves.
		moves := max(*work/left/weight, 1)
		span.To, cost = after+uint64(moves), moves*weight
	} else if !k.Final[h.Phase] {
		latest = &core.LoadedState{Latest: h, Seq: seq}
	}
	*work -= cost
	err = t.verify(ctx, r, k, id, &h, []verification.Span{span}, latest)
	if span.To < seq && len(t.Differences) > 0 { // A complete replay forgets them at a Rebuild.
		isRebuild := func(e *record.Envelope) bool { return e.Reason == record.Rebuilt }
		if rebuilt, err := history.HasRecordAfter(ctx, log, span.To, isRebuild); rebuilt || err != nil {
			*t = trial{}
		}
	}
	return err
}

// concernsRules reports whether t may show a changed rule. A refusal at a start keeps the server
// down, so it must not follow from corruption or a failing migration.
func (t *trial) concernsRules(k *core.Kind) bool {
	if t.err == nil {
		return t.unreplayable || !k.Upcasts(t.version) || k.GivesUp(t.version)
	}
	failed, ok := errors.AsType[*savepoint.ProgramError](t.err)
	return ok && failed.Part == "event" && !k.Upcasts(t.version) && !core.IsUnknownVersion(t.err)
}
