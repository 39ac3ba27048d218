package postgres

import (
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/engine"
)

// A plan describes how a group of steps changes the tables. All append-only writes to a machine are
// merged into one change, so that the number of statements does not depend on the number of steps.
type plan struct {
	stages    [][]*change // in execution order; a machine appears at most once per stage
	ends      map[string]*end
	places    [][]place // one entry per step; nil if the step is rejected
	positions uint64    // the number of positions that the group takes
	numbers   uint64    // the number of machines that it creates
	bytes     int
	live      int // the number of steps to be stored

	// examined is set if the heads were read first. Otherwise the plan assumes that each head is
	// what the machine's first write expects, and the database verifies that.
	examined bool
	// uncertain is set if the assumptions are not enough to determine the outcome, so the heads
	// must be read.
	uncertain bool
}

// place is the position that a write will get. If offset is not 0, the position is that far after
// the last position assigned before the group, which is not known until the commit. Otherwise it is
// pos.
type place struct{ offset, pos uint64 }

// end is the head that a machine will have after the writes that are planned so far.
type end struct {
	seq     uint64
	token   [16]byte
	known   bool // the token is known
	exists  bool
	place   place
	change  *change // the latest change; nil if there is none
	stage   int     // the earliest stage for the next change
	assumed *assumption
}

// assumption is the seq and token that a plan expects a machine's head to have. The database
// verifies them when it executes the plan.
type assumption struct {
	seq   uint64
	token [16]byte // the zero value is not compared
}

// change describes the modifications to one machine in one stage of a plan. It may combine several
// writes. A stage is a set of changes that the same SQL statements can execute together.
type change struct {
	machine string
	create  uint64 // offset of a new machine's number; 0 if the machine exists
	from    assumption
	last    *engine.Write // the write that supplies the head
	offset  uint64        // offset of the head's position; 0 if it is unchanged
	added   []addedEvent
	drops   []uint64
	puts    []engine.Snapshot
	trimTo  uint64
	restore *engine.Write
	purge   bool
}

type addedEvent struct {
	seq, offset uint64
	write       *engine.Write
	event       *engine.Event
}

// maxBlind is the maximum number of positions that a group may take on the fast path. A larger
// group first reads the shard's last position, to check that positions will not exceed
// engine.MaxSeq.
const maxBlind = 1 << 40

// head is a machine's head as stored in the database.
type head struct {
	seq, pos uint64
	token    [16]byte
	damaged  bool // the head is corrupt, so the token is unknown
}

// newPlan decides which steps to store, and puts the errors for the other steps in out. heads
// contains the stored heads of the group's machines, or is nil if they were not read. The argument
// given is the last position that the shard has assigned.
func newPlan(steps []engine.Step, out []engine.Result, limits engine.Limits, heads map[string]head, given uint64) *plan {
	p := &plan{ends: map[string]*end{}, places: make([][]place, len(steps)), examined: heads != nil}
	for i := range steps {
		s := &steps[i]
		out[i] = engine.Result{Err: breaksRule(s, limits)}
		if out[i].Err != nil {
			continue
		}
		out[i].Err = p.refuse(s, heads, given)
		if out[i].Err != nil {
			p.uncertain = true
			continue
		}
		p.live++
		p.places[i] = make([]place, len(s.Writes))
		for j := range s.Writes {
			p.places[i][j] = p.add(&s.Writes[j])
		}
	}
	p.uncertain = (p.uncertain || p.positions > maxBlind) && !p.examined
	return p
}

// breaksRule returns an error if the step is invalid regardless of what is stored.
func breaksRule(s *engine.Step, limits engine.Limits) error {
	if err := s.Check(); err != nil {
		return err
	}
	return limits.Check(s)
}

// refuse returns an error if the step cannot be stored after the steps that are already in the
// plan, for example because of a conflict.
func (p *plan) refuse(s *engine.Step, heads map[string]head, given uint64) error {
	positions := p.positions
	for i := range s.Writes {
		w := &s.Writes[i]
		e := p.end(w, heads)
		if !e.known { // The first write that specifies a token determines the one to compare.
			e.token, e.known = w.Was, w.Was != [16]byte{}
			if !p.examined {
				e.assumed.token = w.Was
			}
		}
		if err := w.Conflict(e.seq, e.token); err != nil {
			return err
		}
		if w.Purge {
			continue
		}
		if w.Seq-w.Expect > engine.MaxSeq-given-positions {
			return fmt.Errorf("write to machine %q: no positions left: the database has reached the highest position that a record can have", w.Machine)
		}
		positions += w.Seq - w.Expect
	}
	return nil
}

// end returns the head that w's machine will have after the writes planned so far. For a machine
// that is new to the plan, that is its stored head or, if the heads were not read, the head that w
// expects.
func (p *plan) end(w *engine.Write, heads map[string]head) *end {
	if e := p.ends[w.Machine]; e != nil {
		return e
	}
	e := &end{seq: w.Expect, known: w.Expect == 0, assumed: &assumption{seq: w.Expect}}
	if p.examined {
		h := heads[w.Machine]
		e = &end{seq: h.seq, token: h.token, known: !h.damaged, place: place{pos: h.pos}, assumed: &assumption{seq: h.seq}}
	}
	e.exists = e.seq > 0
	p.ends[w.Machine] = e
	return e
}

// add adds an accepted write to the plan, and returns its position.
func (p *plan) add(w *engine.Write) place {
	e := p.ends[w.Machine]
	if w.Purge || len(w.Restore) > 0 || w.TrimTo > 0 || w.Seq == w.Expect {
		p.uncertain = true // Such writes are rare, so they have no fast path.
	}
	if w.Purge {
		if e.exists {
			p.change(e, w.Machine).purge = true
		}
		*e = end{known: true, stage: e.stage, assumed: e.assumed}
		return place{}
	}
	c := e.change
	if c == nil || len(w.Restore) > 0 || (c.restore != nil && w.TrimTo > 0) {
		c = p.change(e, w.Machine)
	}
	if !e.exists {
		p.numbers++
		c.create, e.exists = p.numbers, true
	}
	if w.Seq > w.Expect {
		p.positions += w.Seq - w.Expect
		c.offset = p.positions
		e.place = place{offset: p.positions}
	}
	for i := range w.Events {
		back := uint64(len(w.Events) - 1 - i)
		c.added = append(c.added, addedEvent{w.Seq - back, p.positions - back, w, &w.Events[i]})
		p.bytes += len(w.Events[i].Bytes)
	}
	p.addSnapshots(c, w)
	c.last, c.trimTo = w, max(c.trimTo, w.TrimTo)
	if len(w.Restore) > 0 {
		c.restore = w
	}
	for i := range w.Restore {
		p.bytes += len(w.Restore[i].Bytes)
	}
	p.bytes += len(w.Head)
	e.seq = w.Seq
	e.token = w.Token
	e.known = true
	return e.place
}

func (p *plan) addSnapshots(c *change, w *engine.Write) {
	for _, seq := range w.Drop {
		if seq <= engine.MaxSeq {
			c.puts = slices.DeleteFunc(c.puts, func(s engine.Snapshot) bool { return s.Seq == seq })
			c.drops = append(c.drops, seq)
		}
	}
	for _, s := range w.Snapshots {
		c.puts = slices.DeleteFunc(c.puts, func(o engine.Snapshot) bool { return o.Seq == s.Seq })
		c.puts = append(c.puts, s)
		p.bytes += len(s.Bytes)
	}
}

// change adds an empty change for a machine to the plan, and returns it. The change goes into the
// stage after the machine's previous change.
func (p *plan) change(e *end, machine string) *change {
	c := &change{machine: machine, from: assumption{seq: e.seq}}
	if e.stage == 0 {
		c.from = *e.assumed
	}
	if e.stage == len(p.stages) {
		p.stages = append(p.stages, nil)
	}
	p.stages[e.stage] = append(p.stages[e.stage], c)
	e.change = c
	e.stage++
	return c
}

// results fills in out with the positions of the steps that were stored. last is the shard's last
// position after the commit.
func (p *plan) results(out []engine.Result, last uint64) {
	for i, places := range p.places {
		if places == nil {
			continue
		}
		pos := make([]uint64, len(places))
		for j, at := range places {
			pos[j] = at.pos
			if at.offset > 0 {
				pos[j] = last - p.positions + at.offset
			}
		}
		out[i].Pos = pos
	}
}
