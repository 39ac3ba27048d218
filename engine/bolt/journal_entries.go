package bolt

import (
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// splitEntry finds the writes in a payload.
func splitEntry(payload []byte) (p entryParts, err error) {
	return new(entrySplitter).split(payload)
}

// entryParts is a parsed journal entry.
type entryParts struct {
	spans   []memtable.Span
	before  layout.Counters // the counters before the entry
	records uint64          // number of events in the entry
	last    uint64          // the last position assigned
	number  uint64          // the last machine number assigned
}

// entrySplitter finds the writes in payloads. It reuses its memory and interns machine keys.
type entrySplitter struct {
	write    format.StepWrite
	machines map[string]string
}

func (s *entrySplitter) split(payload []byte) (p entryParts, err error) {
	var head format.GroupHeader
	w := &s.write
	rest, err := head.Cut(payload)
	p.before = layout.Counters{Number: head.Number, Pos: head.Pos, Machines: head.Machines}
	p.last = head.Pos
	p.number = head.Number
	if err != nil {
		return p, err
	}
	for len(rest) > 0 {
		var writes int
		if writes, rest, err = format.CutStepLen(rest); err != nil {
			return p, err
		}
		for range writes {
			var b []byte
			if b, rest, err = format.CutWrite(rest); err != nil {
				return p, err
			}
			if err := w.Parse(b); err != nil {
				return p, err
			}
			p.records += uint64(len(w.Events))
			p.last = max(p.last, w.Pos)
			p.number = max(p.number, w.Number)
			to := len(payload) - len(rest)
			p.spans = append(p.spans, memtable.Span{
				Machine:   s.machine(w.Machine),
				From:      to - len(b),
				To:        to,
				HeadSize:  len(w.Machine) + len(w.Head),
				Creates:   w.Expect == 0,
				Snapshots: len(w.Snaps)+len(w.Drop) > 0,
			})
		}
	}
	return p, nil
}

func (s *entrySplitter) machine(key []byte) string {
	name, ok := s.machines[string(key)]
	if !ok {
		if s.machines == nil {
			s.machines = map[string]string{}
		}
		name = string(key)
		s.machines[name] = name
	}
	return name
}
