package bolt

import (
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// journalRecord builds the journal record of one group. Its buffers are reused for
// the next group.
type journalRecord struct {
	payload []byte          // the form that the memtable copies
	group   journal.Group   // the form that is written: the payload, possibly compressed
	spans   []memtable.Span // where each write is in payload
	write   format.StepWrite
}

// build passes the steps to the ledger and appends the accepted ones to the payload.
func (r *journalRecord) build(l *ledger, steps []engine.Step, out []engine.Result) {
	r.begin(l)
	for i := range steps {
		s := &steps[i]
		out[i].Err = l.take(s)
		if out[i].Err != nil {
			continue
		}
		out[i].Pos = l.positions(s)
		r.add(l, s)
	}
	r.end()
}

// begin starts the payload for a group that continues from the ledger's state. It does nothing if r
// is nil.
func (r *journalRecord) begin(l *ledger) {
	if r == nil {
		return
	}
	if cap(r.payload) > maxKept {
		r.payload = nil
	}
	r.spans = r.spans[:0]
	head := format.GroupHeader{Number: l.counters.number, Pos: l.counters.pos, Machines: l.counters.machines}
	r.payload = head.Append(r.payload[:0])
}

// add appends the step that the ledger has just accepted.
func (r *journalRecord) add(l *ledger, s *engine.Step) {
	if r == nil {
		return
	}
	b := format.AppendStepLen(r.payload, len(s.Writes))
	sw := &r.write // reuse its buffers
	for k := range s.Writes {
		w := &s.Writes[k]
		m := l.owners[k]
		h := &m.head
		*sw = format.StepWrite{Machine: append(sw.Machine[:0], w.Machine...), Kind: w.Kind, Schema: w.Schema,
			Number: h.number, Pos: h.pos, Expect: w.Expect, Seq: w.Seq, Token: w.Token[:], Head: w.Head,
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
		r.spans = append(r.spans, memtable.Span{
			Machine:   w.Machine,
			Hint:      m.mem.hint(),
			From:      from + 4, // after the write's length
			To:        len(b),
			HeadSize:  len(w.Machine) + len(w.Head),
			Creates:   w.Expect == 0,
			Snapshots: len(w.Snapshots)+len(w.Drop) > 0,
		})
	}
	r.payload = b
}

// end drops the references to the caller's data.
func (r *journalRecord) end() {
	if r == nil {
		return
	}
	sw := &r.write
	clear(sw.Events[:cap(sw.Events)])
	clear(sw.Snaps[:cap(sw.Snaps)])
	r.write = format.StepWrite{Machine: sw.Machine, Events: sw.Events, Snaps: sw.Snaps}
}

// pack builds the journal record in r.group from r.payload. The disk writes entire blocks, so the
// payload is compressed only if that saves a disk block. It is encrypted if the file has an
// encryption key.
func (r *journalRecord) pack(o *config, segment int64) {
	if r.group.Len() > maxKept {
		r.group = journal.Group{}
	}
	r.group.Reset()
	cipher := o.keys.Sealer()
	n := len(r.payload)
	maySaveBlock := !o.noCompression && journal.Span(n) > journal.Align
	if maySaveBlock && int64(n) <= segment {
		packed := func(dst []byte) []byte { return format.PackGroup(dst, r.payload) }
		r.group.Build(func(dst []byte) []byte { return cipher.AppendGroup(dst, packed) })
		if journal.Span(r.group.Len()) < journal.Span(n) {
			return
		}
		r.group.Reset()
	}
	if cipher == nil {
		r.group.Write(r.payload)
		return
	}
	plain := func(dst []byte) []byte { return append(dst, r.payload...) }
	r.group.Build(func(dst []byte) []byte { return cipher.AppendGroup(dst, plain) })
}
