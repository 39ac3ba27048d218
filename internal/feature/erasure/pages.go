package erasure

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file reads records and snapshots when a redactor needs them. That happens deep inside the
// replay, where many errors only mean that another approach is tried. So a failed read panics, and
// whileReading returns its error.

const (
	keptPages   = 4
	pageRecords = 1024      // in a page that continues another
	pageBytes   = 256 << 10 // a page ends with the record that reaches this size
	probeWidth  = 8         // the records in any other page
)

// A pager holds the stored records that a redactor has used last.
type pager struct {
	ctx    context.Context
	pages  [][]archive.Record // each has consecutive records; the one that was used last is first
	failed error              // of a read
}

// whileReading calls fn, which may use the records and snapshots.
func (r *redactor) whileReading(ctx context.Context, fn func() error) (err error) {
	r.pager = pager{ctx: ctx}
	defer func() {
		if r.pager.failed != nil {
			_ = recover() // A guard around the callback may have recovered already.
			err = r.pager.failed
			r.final = r.final && r.Game != nil // The answers for records outlast the attempt.
		}
	}()
	return fn()
}

// failRead ends the function that whileReading has called.
func (r *redactor) failRead(err error) {
	r.pager.failed = err
	panic(err)
}

// reread calls fn for the entries of a range, and reset before each attempt to do so. It fails if
// an entry is corrupt, or if the log has been rewritten since the redactor has read its head.
func (r *redactor) reread(want machinelog.Range, reset func(), fn func(*machinelog.Entry) error) {
	ctx, log := r.pager.ctx, r.log()
	var head engine.Head
	var parsed record.Head
	err := log.RetryPruned(ctx, func() (err error) {
		reset()
		head, parsed, err = log.Read(ctx, want, func(e *machinelog.Entry) error {
			if e.Err != nil {
				return log.Lost(e)
			}
			return fn(e)
		})
		return err
	})
	if err == nil {
		err = r.stored.version().Check(&head, &parsed)
	}
	if err != nil {
		r.failRead(r.explainRead(ctx, err))
	}
}

// storedRecord returns record seq, which must be in the log, as it is stored.
func (r *redactor) storedRecord(seq uint64) archive.Record {
	pages := r.pager.pages
	i := slices.IndexFunc(pages, func(p []archive.Record) bool { return seq-p[0].Seq < uint64(len(p)) })
	if i < 0 {
		pages = append(pages[:min(len(pages), keptPages-1)], r.readPage(seq))
		r.pager.pages = pages
		i = len(pages) - 1
	}
	page := pages[i]
	copy(pages[1:], pages[:i])
	pages[0] = page
	return page[seq-page[0].Seq]
}

// readPage returns record seq, and those that are likely to be needed next.
func (r *redactor) readPage(seq uint64) (page []archive.Record) {
	after, to := seq-1, seq-1+probeWidth
	backward := false
	if slices.ContainsFunc(r.pager.pages, func(p []archive.Record) bool { return p[len(p)-1].Seq == seq-1 }) {
		to = after + pageRecords
	} else if slices.ContainsFunc(r.pager.pages, func(p []archive.Record) bool { return p[0].Seq == seq+1 }) {
		after, to, backward = seq-min(seq-r.head.Base, pageRecords), seq, true
	}
	want := machinelog.Records(after, min(to, r.top())).Backward(backward).Complete().Raw()
	size := 0
	r.reread(want, func() { page, size = nil, 0 }, func(e *machinelog.Entry) error {
		page = append(page, archive.Record{Seq: e.Seq, Pos: e.Pos, Bytes: bytes.Clone(e.Bytes)})
		if size += len(e.Bytes); size >= pageBytes {
			return engine.Stop
		}
		return nil
	})
	if backward {
		slices.Reverse(page)
	}
	return page
}

// snapshot returns the intact snapshot at seq, or nil if there is none or the redaction drops it.
// Changes to the result are lost unless it is in r.snaps.
func (r *redactor) snapshot(seq uint64) (s *record.Snapshot) {
	if _, found := slices.BinarySearch(r.earlier, seq); !found {
		return r.snaps[seq]
	}
	r.reread(machinelog.NewestSnapshot(seq), func() { s = nil }, func(e *machinelog.Entry) error {
		if e.Seq == seq {
			s = e.KeepSnapshot()
		}
		return nil
	})
	return s
}

// holdSnapshots moves the snapshots with seqs in [from, to] to r.snaps.
func (r *redactor) holdSnapshots(from, to uint64) {
	start, _ := slices.BinarySearch(r.earlier, from)
	end := start
	for ; end < len(r.earlier) && r.earlier[end] <= to; end++ {
		if s := r.snapshot(r.earlier[end]); s != nil {
			r.snaps[s.Seq] = s
		}
	}
	r.earlier = slices.Delete(r.earlier, start, end)
}

// snapshotSeqs returns the seqs of the intact snapshots that stay, in order.
func (r *redactor) snapshotSeqs() []uint64 {
	seqs := slices.AppendSeq(slices.Clone(r.earlier), maps.Keys(r.snaps))
	slices.Sort(seqs)
	return seqs
}
