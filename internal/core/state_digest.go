package core

import (
	"fmt"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/run/sampling"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Digests of states are stored with the log, so that loads and Verify can detect a changed Apply
// even where there is no snapshot:
//
//   - A record holds the digest of the state after it if its seq is a multiple of
//     sampling.DigestInterval, if it contains a full state, or if it is a deletion.
//   - The head holds the latest digest. Each write to a small state stores one while the kind's
//     budget lasts, and so does the write that finishes a machine. Close stores those that are
//     missing, for the machines in memory and for the evicted ones (see lateSums).
//   - A recorded state needs none.

// SumState returns the digest of a state that is encoded for the kind's current version. The digest
// covers only the content: the order of map entries and fields does not matter.
func SumState(k *Kind, enc []byte) (record.StateSum, error) {
	sum, err := codec.ContentSum(enc)
	if err != nil {
		return record.StateSum{}, fmt.Errorf("compute state digest: %w", err)
	}
	return record.StateSum{Shape: k.Shape, Sum: sum}, nil
}

// SumRecord adds the digest of the resulting state to env, the draft's next record, if that record
// should have one.
func (d *Draft) SumRecord(env *record.Envelope) (err error) {
	k := d.Machine.Kind
	seq := d.Seq + 1
	if !savepoint.KeepsEvents(k.Strategy) || env.Version != k.PackedVersion {
		return nil
	}
	enc := env.Payload
	if env.Name != record.Replaced {
		interval := sampling.DigestInterval(d.stateSize()) // a power of two
		atInterval := seq&(interval-1) == 0
		needed := (atInterval && !env.Recorded()) || env.Name == record.Deleted
		if !needed {
			return nil
		}
		if enc, err = EncodeProven(d.DB, d.Machine, d, env); err != nil {
			return err
		}
		if d.Machine.resumable() {
			d.state.setEncoded(len(d.made.records)+1, enc)
		}
	}
	env.State, err = d.digest(enc)
	if err == nil && !k.Untyped() { // see HeadNeedsSum
		d.Head.State, d.Head.StateSeq = env.State, seq
	}
	return err
}

// HeadNeedsSum reports whether h, a machine's head at seq, lacks a digest of the latest state, and
// this process can add one. It cannot if another version wrote the head, or if the kind's Go types
// are not available. Without the types the phase in the head cannot be checked, and
// verification.Machines.RolledBack assumes that a head with a digest has the correct phase.
func HeadNeedsSum(k *Kind, seq uint64, h *record.Head) bool {
	return h.StateSeq < seq && !h.Recorded && h.Version == k.PackedVersion && !k.Untyped()
}

// sumLive puts the digest of a small live state into the head, if the draft has records and the
// kind's budget allows it. The cache must not keep the encoding: a mutation that the samples have
// missed can be undone only by a replay from an earlier one.
func (d *Draft) sumLive() {
	m := d.Machine
	k := m.Kind
	now := m.slot.used.Load()
	if !k.digests.Allows(now) || !k.ReplaysApply() || !HeadNeedsSum(k, d.Seq, &d.Head) {
		return
	}
	// An import sets snaps.current without a digest if the live state is only a placeholder.
	if d.Seq == m.Seq || d.snaps.current || m.Live == nil || d.stateSize() > sampling.SmallState {
		return
	}
	if enc, err := appendState(d.made.payload[:0], d.Value()); err == nil {
		d.made.payload = enc
		k.digests.Spend(now, int64(len(enc)))
		_ = d.SumHead(enc) // The digest is optional.
	}
}

// SumHead puts the digest of enc, the state at the draft's seq, into the head.
func (d *Draft) SumHead(enc []byte) error {
	if !HeadNeedsSum(d.Machine.Kind, d.Seq, &d.Head) {
		return nil
	}
	sum, err := d.digest(enc)
	if err == nil {
		d.Head.State, d.Head.StateSeq = sum, d.Seq
	}
	return err
}
