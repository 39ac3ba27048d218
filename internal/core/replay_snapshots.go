package core

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/storage/snapshots"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// An archive holds records, but not the snapshots among them. This file computes such snapshots
// again. A snapshot counts as what the players saw, so its invariants are:
//
//   - The state is a recorded one, or has the very digest that its record has stored, for the same
//     shape of the type.
//   - The snapshot has the version of its record and of the next snapshot, so no rollback needs it.
//   - No stored snapshot is replaced.

// recomputedEvery is the least number of records before a recomputed snapshot.
var recomputedEvery = threshold.New[uint64]("savepoint.recomputedEvery", 1024, 8)

// RecomputeSnapshots returns snapshots for the long runs of moves that came back from the archive and
// have none. It follows the recorded states of a run, replays its unrecorded moves once, and ends
// that replay at the first digest that differs. h is the machine's head. The caller must check that
// the log is unchanged before it stores the snapshots.
func (db *DB) RecomputeSnapshots(ctx context.Context, at Address, h *record.Head) (made []*record.Snapshot, err error) {
	k := at.Kind
	periodic := k.StoresResults() && (k.policy.Events > 0 || k.policy.Every > 0)
	if !periodic || k.Untyped() || h.Snapshot <= h.Base+recomputedEvery {
		return nil, nil
	}
	log := db.LogOf(k, at.ID)
	now := Micros(db.Options.Now())
	runs, err := log.planSnapshots(ctx, h, now)
	if err != nil {
		return nil, err
	}
	for _, run := range runs {
		for _, compute := range []func(context.Context, bareRun) ([]*record.Snapshot, error){log.followRun, log.replayRun} {
			confirmed, err := compute(ctx, run)
			if err != nil && !IsUnreadable(err) { // A read of those states reports that.
				return nil, err
			}
			made = append(made, confirmed...)
		}
	}
	for _, s := range made {
		s.Time = now
		s.Reason = record.SnapshotUnarchived
	}
	slices.SortFunc(made, func(a, b *record.Snapshot) int { return cmp.Compare(a.Seq, b.Seq) })
	return made, nil
}

// A bareRun is a range of records between two stored snapshots.
type bareRun struct {
	from uint64 // the snapshot before it

	// The events that are to get a snapshot, in ascending order.
	recorded, applied []uint64
}

// planSnapshots chooses the records that get a snapshot, among those that the kind's policy keeps.
func (l StoredLog) planSnapshots(ctx context.Context, h *record.Head, now int64) (runs []bareRun, err error) {
	var stored []snapshots.Entry
	var to uint64 // the latest snapshot that was the base after a compaction
	err = l.RetryPruned(ctx, func() error {
		stored, to = nil, 0
		_, err := l.Walk(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
			switch {
			case e.Seq < h.Base:
			case e.Err != nil:
				return l.Lost(e)
			default:
				stored = append(stored, snapshots.EntryOf(e.Snapshot))
				if e.Snapshot.FollowsRemoved() {
					to = e.Seq
				}
			}
			return nil
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	index := &snapshots.Index{All: stored}
	for i := 1; i < len(stored) && stored[i-1].Seq < to; i++ {
		run, err := l.planRun(ctx, h, stored[i-1].Seq, &stored[i])
		if err != nil {
			return nil, err
		}
		for _, seq := range slices.Concat(run.recorded, run.applied) {
			index = index.With(snapshots.Entry{Seq: seq, Version: stored[i].Version, Taken: now})
		}
		runs = append(runs, run)
	}
	// All snapshots have to fit into one write, so they are thinned out even if the policy keeps all.
	k := l.Kind
	policy := snapshots.Policy{Newest: max(0, k.policy.Keep), Spread: k.spread || k.policy.Keep < 0}
	pruned := index.Prune(policy, h.Base, now)
	isPruned := func(seq uint64) bool { return slices.Contains(pruned, seq) }
	for i := range runs {
		runs[i].recorded = slices.DeleteFunc(runs[i].recorded, isPruned)
		runs[i].applied = slices.DeleteFunc(runs[i].applied, isPruned)
	}
	return runs, nil
}

// planRun chooses evenly spaced events between two snapshots that have recorded their states, or
// whose digests can confirm them.
func (l StoredLog) planRun(ctx context.Context, h *record.Head, from uint64, next *snapshots.Entry) (run bareRun, err error) {
	run.from = from
	k := l.Kind
	every := max(recomputedEvery, uint64(max(0, k.policy.Events)))
	discarded := slices.ContainsFunc(h.Gaps, func(g record.Gap) bool { return g.To > from && g.From <= next.Seq })
	if next.Seq <= from+every || discarded || !k.CanSnapshot(&record.Head{Version: next.Version}) {
		return run, nil
	}
	due := from + every
	_, err = l.Walk(ctx, machinelog.Records(due-1, next.Seq-1), func(e *machinelog.Entry) error {
		env := e.Record
		if e.Err != nil {
			return engine.Stop
		}
		applied := !env.KeepsState() && env.Name != record.Replaced
		hasDigest := env.State != record.StateSum{} && env.State.Shape == k.Shape && !h.DoubtfulSums
		switch {
		case e.Seq < due || env.Version != next.Version:
			return nil
		case env.Recorded():
			run.recorded = append(run.recorded, e.Seq)
		case applied && hasDigest:
			run.applied = append(run.applied, e.Seq)
		default:
			return nil
		}
		due = e.Seq + every
		return nil
	})
	return run, err
}

// followRun returns the snapshots of a run's recorded events, up to any corruption. Those are valid
// even if there is an error.
func (l StoredLog) followRun(ctx context.Context, run bareRun) (made []*record.Snapshot, err error) {
	if len(run.recorded) == 0 {
		return nil, nil
	}
	s, err := l.Snapshot(ctx, run.from)
	l.Log = l.Paged(VerifyPage, nil)
	for i := 0; s != nil && i < len(run.recorded); i++ {
		if s, err = l.recordedSnapshotAfter(ctx, s, run.recorded[i]); s != nil {
			made = append(made, s)
		}
	}
	return made, err
}

// replayRun is like followRun for the unrecorded events, as far as the digests confirm the replay.
func (l StoredLog) replayRun(ctx context.Context, run bareRun) (made []*record.Snapshot, err error) {
	if len(run.applied) == 0 {
		return nil, nil
	}
	k := l.Kind
	from, err := l.Snapshot(ctx, run.from)
	if from == nil {
		return nil, err
	}
	r := k.NewReplay(l.ID)
	if err := r.Start(from); err != nil {
		return nil, err
	}
	r.ChainFrom(from.Seq, from.Digest)
	var at LoadedState
	at.startAt(from)
	m := NewMachine(k, l.ID)
	l.Log = l.Paged(VerifyPage, nil) // The replay may take long.
	err = r.Run(ctx, l, r.UpTo(slices.Max(run.applied)), func(e *machinelog.Entry) error {
		env := e.Record
		if err := r.Next(e); err != nil {
			return err
		}
		at.follow(e.Seq, env, len(e.Bytes))
		if _, wanted := slices.BinarySearch(run.applied, e.Seq); !wanted {
			return StopUnless(k.MatchSum(r.State, env.Version, env.State) != SumDiffers)
		}
		at.Seq = e.Seq
		at.Head.Digest = r.Digest()
		at.State = r.State
		at.unwalked = r.unwalked
		if !at.Storable(k, l.ID) || k.CheckDecodable(k.Value(r.State)) != nil {
			return engine.Stop
		}
		enc := k.EncodeOrNil(r.State)
		if sum, err := SumState(k, enc); err != nil || sum != env.State {
			return engine.Stop
		}
		s := at.Snapshot(m, enc)
		s.Version = env.Version
		made = append(made, s)
		return nil
	})
	if errors.Is(err, engine.Stop) {
		return made, nil
	}
	return made, err
}
