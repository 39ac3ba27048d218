package retention

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/feature/archiving"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// chooseSegment reads the first segment of the records up to c.to, and builds the base after it. If
// only a stored snapshot can become that base (see makeBase) and the segment contains none, it
// tries a segment of twice the size. end is the last record that it has read.
func (c *compaction) chooseSegment(ctx context.Context, snaps []record.Snapshot, gaps record.Gaps) (end uint64, err error) {
	wanted := c.to
	reached := c.from
	for limit := segmentBytes; ; {
		c.to = wanted
		if err := c.readRecords(ctx, gaps, limit); err != nil {
			return 0, err
		}
		end = c.to
		limit = 2 * max(limit, int(c.bytes))
		if err := c.makeBase(ctx, snaps); err != nil {
			return 0, err
		}
		foundBase := c.to > c.from
		cannotGrow := end == wanted || end == reached
		if foundBase || cannotGrow {
			return end, nil
		}
		reached = end // If the next segment ends here too, the engine allows no more records.
	}
}

// readRecords copies about maxBytes of the records to be removed, and sets c.to to the last one.
func (c *compaction) readRecords(ctx context.Context, gaps record.Gaps, maxBytes int) error {
	c.records = nil
	c.bytes = 0
	more := false
	most := math.MaxInt
	if limit := c.db.Engine.Limits().MaxItems; limit > 0 {
		most = limit - archiving.RestoreItems
	}
	log := c.db.LogOf(c.kind, c.id)
	_, err := log.Walk(ctx, machinelog.Records(0, c.to).Gaps(gaps), func(e *machinelog.Entry) error {
		needed := e.Seq > c.from && !e.GivenUp
		full := c.bytes >= uint64(maxBytes) || len(c.records) >= most
		switch {
		case e.Err != nil && e.Bytes == nil && !needed: // It is removed with the others.
			return nil
		case e.Err != nil:
			return log.Lost(e)
		case full && needed && !gaps.Has(e.Seq-1):
			more = true
			return engine.Stop
		}
		c.records = append(c.records, archive.Record{Seq: e.Seq, Pos: e.Pos, Bytes: slices.Clone(e.Bytes)})
		if e.Seq > c.from {
			c.bytes += uint64(len(e.Bytes))
		}
		return nil
	})
	if err != nil {
		return core.WrapEngineError(c.kind, c.id, err)
	}
	if more {
		c.to = c.records[len(c.records)-1].Seq
	}
	return nil
}

// makeBase builds the new base from the state after record c.to. A recorded state becomes the base
// as it is stored. Any other is computed and encoded. In some cases that would differ from the
// original, so the latest snapshot at or before c.to becomes the base instead:
//   - Another version of the kind wrote the record. Only a migration may store that state in this
//     version's form.
//   - What is stored contradicts its replay, because it was played under other rules.
//   - The machine is deleted, and this release cannot rebuild its state.
//   - The application's type may lack some of the machine's stored fields.
//   - The state violates Kind.Normalized.
func (c *compaction) makeBase(ctx context.Context, snaps []record.Snapshot) error {
	k := c.kind
	if found, err := c.useStored(ctx); found || err != nil {
		return err
	}
	if k.Fields.Lossy {
		migrates := func(e *record.Envelope) bool { return e.Reason == record.Migrated }
		if byOther, err := history.HasRecordAfter(ctx, c.db.LogOf(k, c.id), c.to, migrates); err != nil {
			return core.WrapEngineError(k, c.id, err)
		} else if byOther {
			c.useSnapshot(snaps, lacksItsFields)
			return nil
		}
	}
	if k.LacksFields() { // After a major rollback, the fields are in what was handed back.
		if last, _, err := c.db.LogOf(k, c.id).Record(ctx, c.to); err != nil {
			return core.WrapEngineError(k, c.id, err)
		} else if last.HandsBack() {
			c.useSnapshot(snaps, lacksItsFields)
			return nil
		}
	}
	q := k.At(c.id).After(c.to).Show()
	q.Compares = true
	read, err := c.db.ReadState(ctx, q)
	r, tried := read.LoadedState, read.Tried
	if err == nil {
		err = history.CheckAndCorrect(ctx, c.db, k, c.id, r)
	}
	if core.IsProgramError(err) || errors.Is(err, errs.ErrOtherRules) {
		c.contradicted = !core.IsUnknownVersion(err)
		c.useSnapshot(snaps, "this release cannot compute it: "+err.Error())
		return nil
	}
	if err != nil {
		return err
	}
	if len(tried) > 0 {
		return fmt.Errorf("nothing was removed: the state after record %d cannot be rebuilt from the closest snapshot at or before that record: %s",
			c.to, tried[0])
	}
	otherVersion := k.Upcasts(r.Head.Version) || r.Head.Version > k.PackedVersion
	lacksFields := k.DropsFieldsOf(&r.Latest) || (k.Fields.Lossy && r.Latest.StateSeq < c.to)
	if otherVersion || lacksFields || !r.Storable(k, c.id) {
		if r.Head.Deleted && r.Head.Recorded { // A deletion may have another version than the state, so it stays.
			c.obstacle = "the machine was deleted there, and another version wrote its state"
			if c.shortenTo(c.to - 1); c.to <= c.from {
				return nil
			}
			return c.makeBase(ctx, snaps)
		}
		c.useSnapshot(snaps, "this release would not store it as it was: another version or type wrote it, or it is not normalized")
		return nil
	}
	if err := k.CheckDecodable(k.Value(r.State)); err != nil {
		return fmt.Errorf("nothing was removed: a snapshot of the state after record %d could not be loaded again: %w", c.to, err)
	}
	enc, err := k.Encode(k.Value(r.State))
	if err != nil {
		return err
	}
	c.useState(r.Snapshot(c.m, enc))
	return nil
}

// useStored makes the state after record c.to the new base if it is stored, and reports whether it is.
func (c *compaction) useStored(ctx context.Context) (bool, error) {
	log := c.db.LogOf(c.kind, c.id)
	s, err := log.RecordedSnapshot(ctx, c.to)
	if s == nil {
		return false, err
	}
	c.useState(s)
	c.nameOwnPhase()
	// Only this reason tells an import that the state may have the fields of a newer release.
	if last, _, err := log.Record(ctx, c.to); err != nil {
		return false, core.WrapEngineError(c.kind, c.id, err)
	} else if last.HandsBack() {
		c.base.Reason = record.Migrated
	}
	return true, err
}

// nameOwnPhase corrects the phase of the new base, for which a rollback may have stored the newer
// version's name. Nothing shows that once the rollback's record is gone and the game is exported.
func (c *compaction) nameOwnPhase() {
	k := c.kind
	if !k.RolledBack || c.base.Version != k.PackedVersion || c.base.Deleted {
		return
	}
	r := k.NewReplay(c.id)
	if r.Start(&c.base) != nil {
		return
	}
	if phase, err := c.db.PhaseOfLoaded(k, &r.State); err == nil {
		c.base.Phase = phase
	}
}

// strip returns the new base without the fields of Kind.Without, or nil if the base is to stay as it
// is stored. h is the machine's head.
//
// Such a base ends the chain of recorded states, so no record may follow it yet. The next delta is
// then standalone, and also fits the old bytes in an archive, a mirror or a follower.
func (c *compaction) strip(h *record.Head) *record.Snapshot {
	k := c.kind
	otherVersion := func(v uint64) bool { return v > k.PackedVersion || k.Upcasts(v) }
	declaresLoss := len(k.Fields.Without) > 0 && !k.LacksFields() && !k.Untyped()
	if !declaresLoss || otherVersion(h.Version) || otherVersion(c.base.Version) || c.base.Newer != nil {
		return nil
	}
	if k.Rollback() != nil { // The release that takes over may still have those fields.
		return nil
	}
	r := k.NewReplay(c.id)
	if r.Start(&c.base) != nil || k.CheckDecodable(k.Value(r.State)) != nil {
		return nil
	}
	enc := k.EncodeOrNil(r.State)
	if enc == nil || bytes.Equal(enc, r.Recorded()) {
		return nil
	}
	s := &record.Snapshot{Version: k.PackedVersion, Shape: k.Shape, State: enc}
	c.backdate(s, c.base.Version)
	return s
}

// backdate converts s, if this release has encoded it, to the form of an earlier minor version. It
// leaves s unchanged if that form cannot hold the state, as when Apply has filled in an added field.
func (c *compaction) backdate(s *record.Snapshot, version uint64) {
	k := c.kind
	if s.Version != k.PackedVersion || version >= s.Version || k.Upcasts(version) || s.Newer != nil {
		return
	}
	if k.Patched != nil && !slices.Contains(k.Fields.Shapes(record.GraphShape, version), k.Patched.Shape) {
		return
	}
	shape := k.Fields.LastState(version)
	if other := k.Fields.OtherState(shape, s.Shape); other != nil {
		enc, _ := codec.NarrowTypes(s.State, kindnote.ShapeOf(k.StateType), other.Text) // If it fails, Decode fails too.
		if st, err := k.Decode(enc); err != nil || !bytes.Equal(k.EncodeOrNil(st), s.State) {
			return
		}
		s.State = enc
	}
	if shape != 0 {
		s.Version, s.Shape = version, shape
	}
}

// useState makes s, the state after record c.to, the new base.
func (c *compaction) useState(s *record.Snapshot) {
	c.base = *s
	c.base.Time = core.Micros(c.db.Options.Now())
	c.base.Reason = reasonCompacted
	c.base.Pinned = true
	c.base.Bytes = 0
}

const lacksItsFields = "this release may lack some of its fields"

// useSnapshot makes the latest snapshot at or before c.to the new base. why is the reason that the
// state after record c.to cannot become the base.
func (c *compaction) useSnapshot(snaps []record.Snapshot, why string) {
	c.obstacle = "the state at that point has no snapshot, and " + why
	for i := range snaps {
		if snaps[i].Seq <= c.to {
			c.base = snaps[i]
		}
	}
	c.base.Pinned = true
	c.base.Bytes = 0
	c.shortenTo(c.base.Seq)
}

// shortenTo keeps the records after seq in the log.
func (c *compaction) shortenTo(seq uint64) {
	c.to = seq
	c.records = slices.DeleteFunc(c.records, func(a archive.Record) bool {
		if a.Seq > c.to && a.Seq > c.from {
			c.bytes -= uint64(len(a.Bytes))
		}
		return a.Seq > c.to
	})
}

// inherit gives the new base what it has to keep of record c.to, which is about to be removed:
// whether that saved a revision, and its version. No load can start before the base, so a newer
// version would lock out the release that has played the game.
func (c *compaction) inherit(ctx context.Context) error {
	env, pos, err := c.db.LogOf(c.kind, c.id).In(&machinelog.Copy{Records: c.records}).Record(ctx, c.to)
	if pos == 0 || err != nil {
		return err
	}
	s := &c.base
	s.Saved = env.Revision != 0
	recorded, err := s.RecordedState()
	if err != nil {
		return core.Corrupt(c.kind, c.id, "snapshot", c.to, err)
	}
	if env.Recorded() && recorded != nil && s.Version > env.Version {
		s.Version, s.Shape, s.State = env.Version, env.RecordedShape, recorded
	}
	c.backdate(s, env.Version)
	s.SetRecorded(recorded)
	return nil
}
