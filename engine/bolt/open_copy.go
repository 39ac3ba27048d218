package bolt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// copyOpening implements the parts of Open that are specific to a copy.
//
// If another program copies the file while it is being written, each page of the copy is from a
// different point in time. The meta pages are from when copying began. If the pages that they point
// to were preserved until they were copied (see copyHold), the buckets reflect a single
// transaction, which their checksums confirm. The copy's journal contains the records up to some
// LSN, and possibly later ones after a gap. The buckets and the records before the gap together
// form a state that the file once had. In the original, such a gap means corruption (rule R9 in
// docs/internals/DESIGN.md), so a file with a gap is opened only if the user declares it to be a copy.
type copyOpening struct{ *opening }

const adoptAdvice = "if the file was copied while the original was being written, open it with AdoptCopy"

// scan replaces journal.Scan for a file that is a copy. Unless AdoptCopy is set, it rejects a
// journal that has a gap or may be incomplete.
func (o copyOpening) scan(f io.ReaderAt, r journal.Range, id journal.ID, salt journal.Salt, checkpointed uint64) (*journal.Scanned, error) {
	s, end, err := journal.ScanCopy(f, r, id, salt, checkpointed)
	o.copyEnd = end
	mayLackRecords := len(end.Beyond) > 0 || !end.Complete
	if err == nil && mayLackRecords && !o.e.opt.adoptCopy {
		return nil, &journal.CorruptError{Reason: "it may lack records that were acknowledged when the file was copied", Checkpointed: checkpointed, Lost: s.Last() + 1}
	}
	return s, err
}

// readBeyond sets o.beyondPos if the journal has records after a gap. It must run before Open
// stores anything, because the last of them may need a key that was added during the copying.
func (o copyOpening) readBeyond() error {
	beyond := o.copyEnd.Beyond
	if len(beyond) == 0 {
		return nil
	}
	payload := slices.Clone(beyond[len(beyond)-1].Payload)
	var head format.GroupHeader
	group, err := o.e.opt.keys.UnpackGroup(payload, o.found.journal.Head.Segment)
	if err == nil {
		_, err = head.Cut(group)
	}
	if err != nil {
		return fmt.Errorf("%w: %s: journal record: %w", engine.ErrCorrupt, o.e.path, err)
	}
	o.beyondPos = head.Pos
	return nil
}

// check returns an error unless the buckets contain exactly what was written to them.
func (o copyOpening) check() error {
	r := &o.e.report
	var what []string
	for _, d := range r.Content.Differs {
		what = append(what, d.String())
	}
	switch {
	case r.Content.Entries == 0:
		return fmt.Errorf("%w: the copy has no bucket checksums (files of format 1 have none), so it cannot be verified as intact", engine.ErrCorrupt)
	case len(what) > 0:
		return fmt.Errorf("%w: the copy's content differs from what was written to the original: %v", engine.ErrCorrupt, what)
	case r.Content.Damaged > 0 || r.DamagedHeads > 0 || r.CountersRebuilt:
		n := max(1, r.Content.Damaged)
		return fmt.Errorf("%w: %s in the copy %s corrupt", engine.ErrCorrupt, plural.Count(n, "value"), plural.Pick(n, "is", "are"))
	}
	return nil
}

// describe fills in the report on the copy that was opened.
func (o copyOpening) describe() error {
	e := o.e
	r := engine.CopyReport{
		Complete:  o.copyEnd.Complete && !e.report.MetaDamaged,
		Pos:       e.counts.last.Load(),
		Machines:  e.counts.machines.Load(),
		Replayed:  e.report.Replay.Records,
		Beyond:    int64(len(o.copyEnd.Beyond)),
		BeyondPos: o.beyondPos,
	}
	err := e.Query(context.Background(), engine.Query{Newest: true, Limit: 1}, func(rec engine.Record) error {
		if t, ok := record.PeekTerms(rec.Bytes); ok {
			r.Time = time.UnixMicro(t.Time).UTC()
		}
		return engine.Stop
	})
	e.report.Copy = &r
	if !r.Complete {
		e.opt.logger.Warn("this file was copied while the original was in use, so it may lack the writes of the last few seconds before the copying began", "file", e.path, "copy", r)
	}
	return err
}

// explain adds advice to an error from opening a corrupt copy.
func (o copyOpening) explain(err error) error {
	_, ofJournal := errors.AsType[*journal.CorruptError](err)
	blameCopying := o.e.opt.adoptCopy || (o.found.copied && !ofJournal)
	if !blameCopying || !errors.Is(err, engine.ErrCorrupt) {
		return err
	}
	return fmt.Errorf("%w (the file is a copy, and is inconsistent because the original changed while it was being copied; copy the original again, with `savepoint backup` if it is in use)", err)
}
