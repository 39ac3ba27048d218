package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/verification"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
	"github.com/liap-tui/savepoint/report"
)

// A compaction checks the records that it removes, and that its new base leads to the next stored
// state. Whatever follows that state does not depend on the base, and is not read.

// planStored is plan for a segment that ends with a recorded state, and reports whether it does.
// Apply has no part in that base, so only bytes are compared.
func (c *compaction) planStored(ctx context.Context, h *record.Head, latest uint64) (done bool, err error) {
	wanted := c.to
	if err := c.readRecords(ctx, h.Gaps, segmentBytes); err != nil {
		return false, err
	}
	if found, err := c.useStored(ctx); !found || (c.to < latest && !c.loadsFromBase()) {
		c.to = wanted
		return false, err
	}
	if err := c.inherit(ctx); err != nil {
		return false, err
	}
	if err = c.checkDigests(ctx); err == nil {
		err = c.checkNextDelta(ctx)
	}
	if err != nil {
		return false, fmt.Errorf("nothing was removed: %w", err)
	}
	if c.to == latest {
		c.stripped = c.strip(h)
	}
	return true, nil
}

// loadsFromBase reports whether later states stay readable if they start from the new base. A read
// may decode the snapshot at which it starts, although it decodes none of the recorded states that
// it passes. The states of an unknown version end at a full state, to which a read skips.
func (c *compaction) loadsFromBase() bool {
	r := c.kind.NewReplay(c.id)
	err := r.Start(&c.base)
	return err == nil || core.IsUnknownVersion(err)
}

// nearAnchor is how many records beyond the new base a compaction reads to confirm its digest. The
// next snapshot can be much further away. The checksums of the engine and of the deltas then have to do.
var nearAnchor = threshold.New[uint64]("retention.nearAnchor", 256, 2)

// An anchor is a place in a log at which the digest of the records is stored.
type anchor struct {
	seq    uint64
	digest record.Digest
}

// checkDigests compares the records with each digest from the old base to the new one, and with
// the next digest after that if it is near. It also sets c.before.
func (c *compaction) checkDigests(ctx context.Context) error {
	log := c.db.LogOf(c.kind, c.id)
	var anchors []anchor
	stored, h, err := log.Read(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
		switch {
		case e.Seq < c.from:
			return nil
		case e.Seq > c.to+nearAnchor:
			return engine.Stop
		case e.Err != nil:
			return log.Lost(e)
		case e.Seq == c.from:
			c.before = slices.Clone(e.Bytes)
		}
		anchors = append(anchors, anchor{e.Seq, e.Snapshot.Digest})
		return core.StopUnless(e.Seq < c.to)
	})
	if err != nil {
		return err
	}
	if c.before == nil {
		return core.Corrupt(c.kind, c.id, "snapshot", c.from, errors.New("the base of the log is missing"))
	}
	if anchors[len(anchors)-1].seq < c.to && stored.Seq <= c.to+nearAnchor {
		anchors = append(anchors, anchor{stored.Seq, h.Digest})
	}
	anchors = append(anchors, anchor{c.to, c.base.Digest})
	slices.SortStableFunc(anchors, func(a, b anchor) int { return cmp.Compare(a.seq, b.seq) })
	for i, to := range anchors[1:] {
		from := anchors[i]
		discarded := func(g record.Gap) bool { return g.To > from.seq && g.From <= to.seq }
		if slices.ContainsFunc(h.Gaps, discarded) { // A recovery has broken the chain.
			continue
		}
		var r core.Replay
		r.ChainFrom(from.seq, from.digest)
		if err := r.Run(ctx, log, r.UpTo(to.seq).Raw(), r.Pass); err != nil {
			return core.WrapEngineError(c.kind, c.id, err)
		}
		if r.Digest() != to.digest {
			why := fmt.Errorf("records %d to %d have the digest %x, but %x is stored", from.seq+1, to.seq, r.Digest(), to.digest)
			return core.Corrupt(c.kind, c.id, "chain", to.seq, why)
		}
	}
	return nil
}

// checkNextDelta returns an error unless the next recorded state follows from the encoded new base.
func (c *compaction) checkNextDelta(ctx context.Context) error {
	base, err := c.reparsedBase()
	if err != nil {
		return err
	}
	state, err := base.RecordedState()
	if err != nil {
		return core.Corrupt(c.kind, c.id, "snapshot", c.to, err)
	}
	log := c.db.LogOf(c.kind, c.id)
	_, err = log.Walk(ctx, machinelog.Records(c.to, engine.All).Consecutive(), func(e *machinelog.Entry) error {
		if e.Err != nil { // The record is lost with any base.
			return engine.Stop
		}
		if _, err := log.RecordedAt(e, state); err != nil {
			return err
		}
		return core.StopUnless(e.Record.KeepsState())
	})
	return core.WrapEngineError(c.kind, c.id, err)
}

// reparsedBase returns the new base as a load would find it.
func (c *compaction) reparsedBase() (base record.Snapshot, err error) {
	err = base.Parse(c.base.Append(nil, c.m.Key), c.m.Key)
	return base, err
}

// planReplayed is plan for a base that Apply may have to compute. It compares a replay from the old
// base, and one from the new base, with what is stored.
func (c *compaction) planReplayed(ctx context.Context) error {
	v := &verification.Verifier{DB: c.db, Kind: c.kind, Machine: c.m, Compacts: true, Report: &report.Verify{Kind: c.kind.Name, ID: c.id}}
	if err := v.EncodeLive(ctx); err != nil {
		return err
	}
	snaps, err := v.Snapshots(ctx)
	if err != nil {
		return err
	}
	if v.Start != c.version || v.Head.Base != c.from {
		return core.ErrRewritten
	}
	proof := *v
	proof.Report = &report.Verify{Head: v.Report.Head}

	end, err := c.chooseSegment(ctx, snaps, v.Head.Gaps)
	if err != nil || (c.to <= c.from && !c.contradicted) {
		return err
	}
	if err := v.CompareBeyond(ctx, snaps, end); err != nil {
		return err
	}
	if err := checkAgreement(v.Report, "a replay of the log"); err != nil || c.to <= c.from {
		return err
	}
	if err := c.inherit(ctx); err != nil {
		return err
	}
	return c.proveBase(ctx, snaps, &proof)
}

// proveBase has v, which is unused, replay from the encoded new base. It also sets c.before.
func (c *compaction) proveBase(ctx context.Context, snaps []record.Snapshot, v *verification.Verifier) error {
	base, err := c.reparsedBase()
	if err != nil {
		return err
	}
	after := []record.Snapshot{base}
	for i := range snaps {
		switch s := &snaps[i]; {
		case s.Seq == c.from:
			c.before = s.Append(nil, c.m.Key)
		case s.Seq > c.to:
			after = append(after, *s)
		}
	}
	if err := v.CompareBeyond(ctx, after, c.to); err != nil {
		return fmt.Errorf("nothing was removed: replay from record %d: %w", c.to, err)
	}
	return checkAgreement(v.Report, fmt.Sprintf("a replay from record %d", c.to))
}

// checkAgreement returns an error if a replay found a divergence.
func checkAgreement(rep *report.Verify, what string) error {
	if len(rep.Divergences) == 0 {
		return nil
	}
	return fmt.Errorf("nothing was removed: %s differs from what is stored: %s", what, rep.Divergences[0])
}
