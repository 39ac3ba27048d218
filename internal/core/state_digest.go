package core

import (
	"fmt"

	"github.com/liap-tui/savepoint/internal/codec"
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

// sumValue returns the digest of value, a *S, and about the size of its encoding. ok is false if
// only SumState can compute the digest.
func (k *Kind) sumValue(value any) (_ record.StateSum, size int, ok bool) {
	if k.summer == nil {
		return record.StateSum{}, 0, false
	}
	sum, size, ok := k.summer.Sum(value)
	return record.StateSum{Shape: k.Shape, Sum: sum}, size, ok
}

// HeadNeedsSum reports whether h, a machine's head at seq, lacks a digest of the latest state, and
// this process can add one. It cannot if another version wrote the head, or if the kind's Go types
// are not available. Without the types the phase in the head cannot be checked, and
// verification.Machines.RolledBack assumes that a head with a digest has the correct phase.
func HeadNeedsSum(k *Kind, seq uint64, h *record.Head) bool {
	return h.StateSeq < seq && !h.Recorded && h.Version == k.PackedVersion && !k.Untyped()
}
