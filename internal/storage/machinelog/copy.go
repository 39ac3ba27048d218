package machinelog

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Copy is a part of a machine's log that is held outside the engine: in a mirror, a backup or an
// archive segment. It implements Source, but has no head, and can only be read oldest first and
// without a limit.
type Copy struct {
	Snapshot []byte
	Records  []archive.Record
}

// Copy reads a range into memory, and returns its records and its last snapshot. It fails at the
// first corrupt value.
func (l Log) Copy(ctx context.Context, r Range) (*Copy, error) {
	c := new(Copy)
	_, err := l.Walk(ctx, r.Raw(), func(e *Entry) error {
		switch {
		case e.Err != nil:
		case e.IsSnapshot:
			c.Snapshot = bytes.Clone(e.Bytes)
		default:
			c.Records = append(c.Records, archive.Record{Seq: e.Seq, Pos: e.Pos, Bytes: bytes.Clone(e.Bytes)})
		}
		return e.Err
	})
	return c, err
}

// Load implements Source. A copy is not trusted: Load fails if records are out of order, or if a
// snapshot is requested and is unusable.
func (c *Copy) Load(_ context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (none engine.Head, err error) {
	if want.Newest || want.Limit > 0 {
		return none, fmt.Errorf("%w: a copy of a machine's log can only be read oldest first and without a limit", engine.ErrUnsupported)
	}
	if want.Snapshot != engine.NoSnapshot {
		var s record.Snapshot
		if err := s.Parse(c.Snapshot, machine); err != nil {
			return none, err
		}
		if s.Seq > want.SnapshotTo {
			return none, fmt.Errorf("the snapshot in this copy of the log is at record %d, after the requested point", s.Seq)
		}
		if want.Snapshot == engine.NewestSnapshot {
			want.After = max(want.After, s.Seq)
		}
		err = fn(engine.Item{Part: engine.PartSnapshot, Seq: s.Seq, Bytes: c.Snapshot})
	}
	for i, last := 0, uint64(0); i < len(c.Records) && want.Events && err == nil; i++ {
		r := &c.Records[i]
		if r.Seq <= last {
			return none, fmt.Errorf("record %d is out of order: it follows record %d", r.Seq, last)
		}
		last = r.Seq
		if r.Seq > want.After && r.Seq <= want.To {
			err = fn(engine.Item{Part: engine.PartEvent, Seq: r.Seq, Pos: r.Pos, Bytes: r.Bytes})
		}
	}
	return none, unlessStop(err)
}

// Paged returns a Log whose Walk callback may call the engine or run for a long time. Its Walk
// copies a page of n records at a time, and runs the callback between reads, so different pages may
// reflect different points in time. It supports only walks over records, oldest first. If pause is
// not nil, it is called after each page is read.
func (l Log) Paged(n int, pause func() error) Log { return Log{paged{l.Source, n, pause}, l.Key} }

type paged struct {
	source Source
	n      int
	pause  func() error
}

func (p paged) Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (head engine.Head, err error) {
	if want.Newest || want.Limit > 0 || want.Snapshot != engine.NoSnapshot {
		return head, fmt.Errorf("%w: a log that is read in pages cannot return snapshots, read in reverse order or apply a limit", engine.ErrUnsupported)
	}
	var page []engine.Item
	for want.Limit = p.n; ; page = page[:0] {
		head, err = p.source.Load(ctx, machine, want, func(it engine.Item) error {
			it.Bytes = bytes.Clone(it.Bytes)
			page = append(page, it)
			return nil
		})
		if err == nil && p.pause != nil {
			err = p.pause()
		}
		for i := 0; i < len(page) && err == nil; i++ {
			want.After = max(want.After, page[i].Seq, page[i].Last)
			err = fn(page[i])
		}
		if err != nil || len(page) < p.n || want.After >= want.To {
			return head, unlessStop(err)
		}
	}
}

func unlessStop(err error) error {
	if errors.Is(err, engine.Stop) {
		return nil
	}
	return err
}
