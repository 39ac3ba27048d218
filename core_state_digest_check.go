package savepoint

import (
	"context"
	"fmt"
	"runtime"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/processor"
	"github.com/liap-tui/savepoint/internal/service/rehearsal"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// This file compares replays with the digests of the states that the players saw.

// A sumMatch is the result of comparing a state with a stored digest.
type sumMatch uint8

const (
	sumUnknown sumMatch = iota // they cannot be compared
	sumEqual
	sumDiffers
)

// A narrowing converts an encoded state from one shape to another, as codec.NarrowTypes does.
type narrowing func(enc []byte, from, to string) ([]byte, error)

// sum returns the content sum of enc after the conversion.
func (narrow narrowing) sum(enc []byte, from, to string) (uint64, error) {
	b, _ := narrow(enc, from, to) // If it fails, ContentSum fails too.
	return codec.ContentSum(b)
}

// matchSum compares st, a *State[S], with a digest that the given version has stored. If the
// state's type has changed since, it compares the fields that the digest covers.
func (k *kind) matchSum(st any, version uint64, stored record.StateSum) sumMatch {
	other := k.fields.OtherState(stored.Shape, k.shape)
	noDigest := stored == record.StateSum{}
	unknownShape := other == nil && stored.Shape != k.shape
	if noDigest || k.upcasts(version) || unknownShape {
		return sumUnknown
	}
	enc := encodeOrNil(k, st)
	own, err := sumState(k, enc)
	if err != nil {
		return sumUnknown
	}
	if own.Sum == stored.Sum {
		return sumEqual
	}
	if other != nil {
		now := kindnote.ShapeOf(k.state)
		narrowsTo := func(narrow narrowing, shape string, want uint64) bool {
			sum, err := narrow.sum(enc, now, shape)
			return err == nil && sum == want
		}
		if narrowsTo(codec.NarrowTypes, other.Text, stored.Sum) || narrowsTo(codec.NarrowOmitting, other.Text, stored.Sum) {
			return sumEqual
		}
		// An encoding method may write values that the conversion does not preserve.
		if !codec.Extends(now, other.Text) || !narrowsTo(codec.NarrowTypes, now, own.Sum) {
			return sumUnknown
		}
	}
	if k.sumVaries(st, own) {
		return sumUnknown
	}
	return sumDiffers
}

// matchSum is like kind.matchSum, for the state after record seq. A mismatch proves nothing if the
// same values are now encoded differently, as after a new tag or with the type IDs of encoding/gob.
// The snapshot before seq shows that without a replay.
func (l storedLog) matchSum(ctx context.Context, seq uint64, st any, version uint64, stored record.StateSum) sumMatch {
	k := l.kind
	if match := k.matchSum(st, version, stored); match != sumDiffers {
		return match
	}
	s := new(record.Snapshot) // If none can be read, the mismatch stands.
	_, _ = l.Walk(ctx, machinelog.NewestSnapshot(seq), func(e *machinelog.Entry) error {
		if e.Err == nil {
			s = e.KeepSnapshot()
		}
		return nil
	})
	if k.encodesDifferently(s) {
		return sumUnknown
	}
	return sumDiffers
}

// encodesDifferently reports whether the state in s has another digest once it is encoded again.
func (k *kind) encodesDifferently(s *record.Snapshot) bool {
	sum, sumErr := codec.ContentSum(s.State)
	decoded, decodeErr := k.decode(s.State)
	if sumErr != nil || decodeErr != nil {
		return false
	}
	return k.matchSum(decoded, s.Version, record.StateSum{Shape: s.Shape, Sum: sum}) == sumDiffers
}

// checkLatest calls checkReplay if r is the machine's latest state, and Apply has computed it.
func (db *DB) checkLatest(ctx context.Context, k *kind, id string, r *rebuiltState) {
	if r.applied == 0 || r.seq != r.stored.Seq {
		return
	}
	h := r.latest
	if h.StateSeq != r.seq {
		db.late.addTo(&h, k.keyOf(id), r.seq)
	}
	db.checkReplay(ctx, k.at(id), r.st, &h, r.applied-1, r.seq)
}

// checkReplay compares st, the result of replaying the records in (after, seq], with the digest in
// h, the machine's head at seq. It reports a difference, and counts a replay that it cannot check.
func (db *DB) checkReplay(ctx context.Context, at address, st any, h *record.Head, after, seq uint64) {
	k := at.kind
	match := sumUnknown
	if h.Deleted {
		return
	}
	if h.StateSeq == seq {
		match = db.logOf(k, at.id).matchSum(ctx, seq, st, h.Version, h.State)
	}
	switch {
	case match == sumDiffers:
		db.maintainer.Diverged(k.name, at.id, report.Divergence{Seq: seq, At: seq,
			What: fmt.Sprintf("the replay from record %d differs from the last stored state%s%s%s",
				after, k.encodingCaveat(), db.otherProcessor(ctx, k, at.id, after, seq), db.tailAdvice(k, h))})
	case match == sumUnknown && k.patched == nil:
		db.maintainer.Unchecked()
	}
}

// otherProcessor returns text to append to the report of a replay that differs, if another
// architecture has written any of the records in (after, to]. Otherwise it returns "".
func (db *DB) otherProcessor(ctx context.Context, k *kind, id string, after, to uint64) string {
	extract, _ := rehearsal.ReadManifest(ctx, db.eng)
	var ends [2]processor.Point
	for i, seq := range []uint64{min(after+1, to), to} {
		env, pos, err := db.logOf(k, id).Record(ctx, seq)
		if err != nil {
			return ""
		}
		if env.Time == 0 { // It is still queued.
			env.Time = micros(db.opt.Now())
		}
		ends[i].Time = env.Time
		if extract == nil { // An extract has positions of its own.
			ends[i].Pos = pos
		}
	}
	if other := db.processors.Other(ends[0], ends[1]); other != "" {
		return fmt.Sprintf(errs.OtherProcessor, other, runtime.GOARCH)
	}
	return ""
}
