package core

import (
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// An Agreement is the result of comparing the replay of a read with the digests in its records, from
// LoadedState.FirstApplied on. If it holds, the check for a changed rule need not repeat that replay.
type Agreement struct {
	Holds   bool   // each digest was compared, and none differs
	Matched uint64 // the last record whose digest is equal, or 0
}

// PlayedHere reports whether this process has written the record with the given position and
// version, so that the record follows its rules.
func (db *DB) PlayedHere(k *Kind, pos, version uint64) bool {
	return db.WrittenSinceOpen(pos) && version == k.PackedVersion
}

// compareDigest updates the attempt's Agreement for e, the record that it has just applied.
func (a *attempt) compareDigest(e *machinelog.Entry) {
	k, env := a.Kind, e.Record
	agreement := &a.out.Agreement
	if a.replay.FirstApplied == e.Seq {
		needsCheck := k.Patched == nil && !a.db.PlayedHere(k, e.Pos, env.Version)
		*agreement = Agreement{Holds: needsCheck}
	}
	if !agreement.Holds || a.replay.FirstApplied == 0 || env.State == (record.StateSum{}) {
		return
	}
	switch k.MatchSum(a.replay.State, env.Version, env.State) {
	case SumEqual:
		agreement.Matched = e.Seq
	case SumDiffers:
		agreement.Holds = false
	}
}

// ContinueCopy is like Continue, but leaves r's state unchanged. ok is false if a replay from a
// copy of that state could have another result.
func (r *LoadedState) ContinueCopy(k *Kind, id string) (_ Replay, ok bool) {
	if !r.Storable(k, id) || k.CheckDecodable(k.Value(r.State)) != nil {
		return Replay{}, false
	}
	replay := r.Continue(k, id)
	if replay.State = k.Clone(r.State); replay.State != nil {
		return replay, true
	}
	enc, err := k.Encode(k.Value(r.State))
	if err == nil {
		replay.State, err = k.Decode(enc)
	}
	return replay, err == nil
}
