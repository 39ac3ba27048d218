package core

import (
	"context"
	"fmt"
	"runtime"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/extract"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/processor"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// This file compares replays with the digests of the states that the players saw.

// A SumMatch is the result of comparing a state with a stored digest.
type SumMatch uint8

// The results of [Kind.MatchSum].
const (
	SumUnknown SumMatch = iota // they cannot be compared
	SumEqual
	SumDiffers
)

// A Narrowing converts an encoded state from one shape to another, as codec.NarrowTypes does.
type Narrowing func(enc []byte, from, to string) ([]byte, error)

// Sum returns the content sum of enc after the conversion.
func (narrow Narrowing) Sum(enc []byte, from, to string) (uint64, error) {
	b, _ := narrow(enc, from, to) // If it fails, ContentSum fails too.
	return codec.ContentSum(b)
}

// MatchSum compares st, a *State[S], with a digest that the given version has stored. If the
// state's type has changed since, it compares the fields that the digest covers.
func (k *Kind) MatchSum(st any, version uint64, stored record.StateSum) SumMatch {
	other := k.Fields.OtherState(stored.Shape, k.Shape)
	noDigest := stored == record.StateSum{}
	unknownShape := other == nil && stored.Shape != k.Shape
	if noDigest || k.Upcasts(version) || unknownShape {
		return SumUnknown
	}
	enc := k.EncodeOrNil(st)
	own, err := SumState(k, enc)
	if err != nil {
		return SumUnknown
	}
	if own.Sum == stored.Sum {
		return SumEqual
	}
	if other != nil {
		now := kindnote.ShapeOf(k.StateType)
		narrowsTo := func(narrow Narrowing, shape string, want uint64) bool {
			sum, err := narrow.Sum(enc, now, shape)
			return err == nil && sum == want
		}
		if narrowsTo(codec.NarrowTypes, other.Text, stored.Sum) ||
			narrowsTo(codec.NarrowOmitting, other.Text, stored.Sum) {
			return SumEqual
		}
		// An encoding method may write values that the conversion does not preserve.
		if !codec.Extends(now, other.Text) || !narrowsTo(codec.NarrowTypes, now, own.Sum) {
			return SumUnknown
		}
	}
	if k.sumVaries(st, own) {
		return SumUnknown
	}
	return SumDiffers
}

// MatchSum is like [Kind.MatchSum], for the state after record seq. A mismatch proves nothing if
// the same values are now encoded differently, as after a new tag or with the type IDs of
// encoding/gob. The snapshot before seq shows that without a replay.
func (l StoredLog) MatchSum(
	ctx context.Context, seq uint64, st any, version uint64, stored record.StateSum,
) SumMatch {
	k := l.Kind
	if match := k.MatchSum(st, version, stored); match != SumDiffers {
		return match
	}
	s := new(record.Snapshot) // If none can be read, the mismatch stands.
	_, _ = l.Walk(ctx, machinelog.NewestSnapshot(seq), func(e *machinelog.Entry) error {
		if e.Err == nil {
			s = e.KeepSnapshot()
		}
		return nil
	})
	if k.EncodesDifferently(s) {
		return SumUnknown
	}
	return SumDiffers
}

// EncodesDifferently reports whether the state in s has another digest once it is encoded again.
func (k *Kind) EncodesDifferently(s *record.Snapshot) bool {
	sum, sumErr := codec.ContentSum(s.State)
	decoded, decodeErr := k.Decode(s.State)
	if sumErr != nil || decodeErr != nil {
		return false
	}
	return k.MatchSum(decoded, s.Version, record.StateSum{Shape: s.Shape, Sum: sum}) == SumDiffers
}

// checkLatest calls checkReplay if r is the machine's latest state, and Apply has computed it.
func (db *DB) checkLatest(ctx context.Context, k *Kind, id string, r *LoadedState) error {
	if r.FirstApplied == 0 || r.Seq != r.Stored.Seq {
		return nil
	}
	h := r.Latest
	if h.StateSeq != r.Seq {
		db.late.addTo(&h, k.KeyOf(id), r.Seq)
	}
	if err := db.checkReplay(ctx, k.At(id), r.State, &h, r.FirstApplied-1, r.Seq); err != nil {
		return err
	}
	return db.checkGivenUp(ctx, k.At(id), r, &h)
}

// checkReplay compares st, the result of replaying the records in (after, seq], with the digest in
// h, the machine's head at seq. It reports a difference, and counts a replay that it cannot check.
// If the players have certainly seen another state, it returns an error with errs.ErrContradicted.
func (db *DB) checkReplay(ctx context.Context, at Address, st any, h *record.Head, after, seq uint64) error {
	k := at.Kind
	match := SumUnknown
	if h.Deleted {
		return nil
	}
	if h.StateSeq == seq {
		match = db.LogOf(k, at.ID).MatchSum(ctx, seq, st, h.Version, h.State)
	}
	switch {
	case match == SumDiffers:
		what := fmt.Sprintf("the replay from record %d differs from the last stored state%s%s%s",
			after, k.EncodingCaveat(), db.OtherProcessor(ctx, k, at.ID, after, seq), db.TailAdvice(k, h)+k.rollbackAdvice(h))
		db.Maintainer.Diverged(k.Name, at.ID, report.Divergence{Seq: seq, At: seq, What: what})
		if k.mismatchIsCertain(h) {
			return &savepoint.ProgramError{Kind: k.Name, ID: at.ID, Part: "state", Seq: seq,
				Why: fmt.Errorf("%s: %w", what, errs.ErrContradicted)}
		}
	case match == SumUnknown && k.Patched == nil:
		db.Maintainer.Unchecked()
	}
	if match != SumEqual && k.withdrawn(h) && !k.SameRules(h.Version) && ctx.Value(importKey{}) == nil {
		return k.errTailWithdrawn(at.ID, h, seq)
	}
	return nil
}

// mismatchIsCertain reports whether a replay whose digest differs from the one in h has other values
// than the players saw. Equal values can have another digest after an encoding method or the option
// omitempty has changed. After a rollback, a changed rule is the likelier cause than that option.
func (k *Kind) mismatchIsCertain(h *record.Head) bool {
	omits := (k.HadOmitEmpty || codec.HasOmitEmpty(k.StateType)) && !k.withdrawn(h)
	return k.Patched == nil && !h.DoubtfulSums && !k.SelfCoded() && !omits
}

// OtherProcessor returns text to append to the report of a replay that differs, if another
// architecture has written any of the records in (after, to]. Otherwise it returns "".
func (db *DB) OtherProcessor(ctx context.Context, k *Kind, id string, after, to uint64) string {
	manifest, _ := extract.ReadManifest(ctx, db.Engine)
	var ends [2]processor.Point
	for i, seq := range []uint64{min(after+1, to), to} {
		env, pos, err := db.LogOf(k, id).Record(ctx, seq)
		if err != nil {
			return ""
		}
		if env.Time == 0 { // It is still queued.
			env.Time = Micros(db.Options.Now())
		}
		ends[i].Time = env.Time
		if manifest == nil { // An extract has positions of its own.
			ends[i].Pos = pos
		}
	}
	if other := db.Processors.Other(ends[0], ends[1]); other != "" {
		return fmt.Sprintf(errs.OtherProcessor, other, runtime.GOARCH)
	}
	return ""
}

// reencodings is how many times a state is encoded again to find out whether its bytes vary. The
// number is high because Go iterates over a map of two entries in the same order seven times out of
// eight.
const reencodings = 128

// sumVaries reports whether encoding st, a *State[S], again can give a digest other than sum, which
// was just computed for it. If so, a mismatch with a stored digest does not prove that the state
// differs.
func (k *Kind) sumVaries(st any, sum record.StateSum) bool {
	if !k.SelfCoded() {
		return false
	}
	for range reencodings {
		if again, err := SumState(k, k.EncodeOrNil(st)); err == nil && again != sum {
			return true
		}
	}
	return false
}

// EncodingCaveat returns text to append to a message about a mismatched state digest. The text says
// that one of the state's own encoding methods may be the cause. It is "" if the state has no such
// methods.
func (k *Kind) EncodingCaveat() string {
	if !k.SelfCoded() {
		return ""
	}
	return caveatFor(k.audit)
}

func caveatFor(a *codec.Auditor) string {
	return " (or " + a.Encoder() + " does not always write the same bytes for the same value)"
}
