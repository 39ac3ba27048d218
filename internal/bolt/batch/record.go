package batch

import (
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// Record builds the journal record of one group. Its buffers are reused for
// the next group.
type Record struct {
	Payload []byte          // the form that the memtable copies
	Group   journal.Group   // the form that is written: the payload, possibly compressed
	Spans   []memtable.Span // where each write is in payload
	write   format.StepWrite

	keys          *format.Keyring
	noCompression bool
}

// NewRecord returns an empty record. It is encrypted with the current one of keys, unless that
// is nil.
func NewRecord(keys *format.Keyring, noCompression bool) *Record {
	return &Record{keys: keys, noCompression: noCompression}
}

// begin starts the payload for a group that continues from the ledger's state. It does nothing if r
// is nil.
func (r *Record) begin(l *Ledger) {
	if r == nil {
		return
	}
	if cap(r.Payload) > layout.MaxKept {
		r.Payload = nil
	}
	r.Spans = r.Spans[:0]
	head := format.GroupHeader{Number: l.Counters.Number, Pos: l.Counters.Pos, Machines: l.Counters.Machines}
	r.Payload = head.Append(r.Payload[:0])
}

// add appends the step that the ledger has just accepted.
func (r *Record) add(l *Ledger, s *engine.Step) {
	if r == nil {
		return
	}
	b := format.AppendStepLen(r.Payload, len(s.Writes))
	sw := &r.write // reuse its buffers
	for k := range s.Writes {
		w := &s.Writes[k]
		m := l.owners[k]
		h := &m.head
		*sw = format.StepWrite{Machine: append(sw.Machine[:0], w.Machine...), Kind: w.Kind, Schema: w.Schema,
			Number: h.Number, Pos: h.Pos, Expect: w.Expect, Seq: w.Seq, Token: w.Token[:], Head: w.Head,
			Drop: w.Drop, Events: sw.Events[:0], Snaps: sw.Snaps[:0], Purge: w.Purge, TrimTo: w.TrimTo}
		for n := range w.Events {
			sw.Events = append(sw.Events, format.StepEvent{Time: w.Events[n].Terms.Time, Bytes: w.Events[n].Bytes})
		}
		for n := range w.Snapshots {
			sw.Snaps = append(sw.Snaps, format.StepSnapshot{Seq: w.Snapshots[n].Seq, Bytes: w.Snapshots[n].Bytes})
		}
		for n := range w.Restore {
			ev := &w.Restore[n]
			sw.Restore = append(sw.Restore, format.StepRestored{Seq: ev.Seq, Pos: ev.Pos, StepEvent: format.StepEvent{Time: ev.Terms.Time, Bytes: ev.Bytes}})
		}
		from := len(b)
		b = sw.Append(b)
		r.Spans = append(r.Spans, memtable.Span{
			Machine:   w.Machine,
			Hint:      m.mem.hint(),
			From:      from + 4, // after the write's length
			To:        len(b),
			HeadSize:  len(w.Machine) + len(w.Head),
			Creates:   w.Expect == 0,
			Snapshots: len(w.Snapshots)+len(w.Drop) > 0,
		})
	}
	r.Payload = b
}

// end drops the references to the caller's data.
func (r *Record) end() {
	if r == nil {
		return
	}
	sw := &r.write
	clear(sw.Events[:cap(sw.Events)])
	clear(sw.Snaps[:cap(sw.Snaps)])
	r.write = format.StepWrite{Machine: sw.Machine, Events: sw.Events, Snaps: sw.Snaps}
}

// Pack builds the journal record in r.Group from r.Payload. The disk writes entire blocks, so the
// payload is compressed only if that saves a disk block. It is encrypted if the file has an
// encryption key.
func (r *Record) Pack(segment int64) {
	if r.Group.Len() > layout.MaxKept {
		r.Group = journal.Group{}
	}
	r.Group.Reset()
	cipher := r.keys.Sealer()
	n := len(r.Payload)
	maySaveBlock := !r.noCompression && journal.Span(n) > journal.Align
	if maySaveBlock && int64(n) <= segment {
		packed := func(dst []byte) []byte { return format.PackGroup(dst, r.Payload) }
		r.Group.Build(func(dst []byte) []byte { return cipher.AppendGroup(dst, packed) })
		if journal.Span(r.Group.Len()) < journal.Span(n) {
			return
		}
		r.Group.Reset()
	}
	if cipher == nil {
		r.Group.Write(r.Payload)
		return
	}
	plain := func(dst []byte) []byte { return append(dst, r.Payload...) }
	r.Group.Build(func(dst []byte) []byte { return cipher.AppendGroup(dst, plain) })
}
