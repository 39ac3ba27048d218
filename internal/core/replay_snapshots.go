package core

import (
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
//   - The state has the very digest that its record has stored, for the same shape of the type.
//   - The snapshot has the version of its record and of the next snapshot, so no rollback needs it.
//   - No stored snapshot is replaced.

// recomputedEvery is the least number of records before a recomputed snapshot.
var recomputedEvery = threshold.New[uint64]("savepoint.recomputedEvery", 1024, 8)

// RecomputeSnapshots returns snapshots for the long runs of unrecorded moves that came back from the
// archive and have none. It replays each run once, and ends it at the first digest that differs. h
// is the machine's head. The caller must check that the log is unchanged before it stores them.
func (db *DB) RecomputeSnapshots(ctx context.Context, at Address, h *record.Head) (made []*record.Snapshot, err error) {
	k := at.Kind
	periodic := k.StoresResults() && (k.policy.Events > 0 || k.policy.Every > 0)
	if !periodic || k.Untyped() || h.Recorded || h.DoubtfulSums || h.Snapshot <= h.Base+recomputedEvery {
		return nil, nil
	}
	log := db.LogOf(k, at.ID)
	now := Micros(db.Options.Now())
	runs, err := log.planSnapshots(ctx, h, now)
	if err != nil {
		return nil, err
	}
	for _, run := range runs {
		confirmed, err := log.replayRun(ctx, run, now)
		if err != nil && !IsUnreadable(err) { // A read of those states reports that.
			return nil, err
		}
		made = append(made, confirmed...)
	}
	return made, nil
}

// A bareRun is a range of records between two stored snapshots.
type bareRun struct {
	from   uint64   // the snapshot before it
	wanted []uint64 // the records that are to get a snapshot, in ascending order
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
		run := bareRun{from: stored[i-1].Seq}
		if run.wanted, err = l.confirmable(ctx, h, run.from, &stored[i]); err != nil {
			return nil, err
		}
		for _, seq := range run.wanted {
			index = index.With(snapshots.Entry{Seq: seq, Version: stored[i].Version, Taken: now})
		}
		runs = append(runs, run)
	}
	// All snapshots have to fit into one write, so they are thinned out even if the policy keeps all.
	k := l.Kind
	policy := snapshots.Policy{Newest: max(0, k.policy.Keep), Spread: k.spread || k.policy.Keep < 0}
	pruned := index.Prune(policy, h.Base, now)
	for i := range runs {
		runs[i].wanted = slices.DeleteFunc(runs[i].wanted, func(seq uint64) bool { return slices.Contains(pruned, seq) })
	}
	return slices.DeleteFunc(runs, func(r bareRun) bool { return len(r.wanted) == 0 }), nil
}

// confirmable returns evenly spaced events between two snapshots whose digests can confirm a state.
func (l StoredLog) confirmable(ctx context.Context, h *record.Head, from uint64, next *snapshots.Entry) (seqs []uint64, err error) {
	k := l.Kind
	every := max(recomputedEvery, uint64(max(0, k.policy.Events)))
	discarded := slices.ContainsFunc(h.Gaps, func(g record.Gap) bool { return g.To > from && g.From <= next.Seq })
	if next.Seq <= from+every || discarded || !k.CanSnapshot(&record.Head{Version: next.Version}) {
		return nil, nil
	}
	due := from + every
	_, err = l.Walk(ctx, machinelog.Records(due-1, next.Seq-1), func(e *machinelog.Entry) error {
		env := e.Record
		if e.Err != nil {
			return engine.Stop
		}
		applied := !env.Recorded() && !env.KeepsState() && env.Name != record.Replaced
		hasDigest := env.State != record.StateSum{} && env.State.Shape == k.Shape
		if e.Seq >= due && applied && hasDigest && env.Version == next.Version {
			seqs = append(seqs, e.Seq)
			due = e.Seq + every
		}
		return nil
	})
	return seqs, err
}

// replayRun returns the wanted snapshots of a run, as far as the digests confirm the replay. Those
// are valid even if there is an error.
func (l StoredLog) replayRun(ctx context.Context, run bareRun, now int64) (made []*record.Snapshot, err error) {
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
	err = r.Run(ctx, l, r.UpTo(slices.Max(run.wanted)), func(e *machinelog.Entry) error {
		env := e.Record
		if err := r.Next(e); err != nil {
			return err
		}
		at.follow(e.Seq, env, len(e.Bytes))
		if _, wanted := slices.BinarySearch(run.wanted, e.Seq); !wanted {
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
		s.Time = now
		s.Reason = record.SnapshotUnarchived
		made = append(made, s)
		return nil
	})
	if errors.Is(err, engine.Stop) {
		return made, nil
	}
	return made, err
}
