package engine

import (
	"fmt"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// Check returns an error if the step breaks a rule documented on [Step] or [Write]. Such a step is
// invalid for every engine, whatever the database contains. An engine rejects the step without
// affecting the other steps in the same call to Commit.
func (s Step) Check() error {
	for i := range s.Writes {
		if err := s.Writes[i].check(); err != nil {
			return err
		}
	}
	return s.checkMachines()
}

func (s Step) checkMachines() error {
	if len(s.Writes) < 2 {
		return nil
	}
	seen := make(map[string]struct{}, len(s.Writes))
	for i := range s.Writes {
		machine := s.Writes[i].Machine
		if _, twice := seen[machine]; twice {
			return fmt.Errorf("step writes to machine %q more than once", machine)
		}
		seen[machine] = struct{}{}
	}
	return nil
}

func (w *Write) check() error {
	if w.Machine == "" {
		return fmt.Errorf("write to a machine without a key: Write.Machine is empty")
	}
	if w.Expect == 0 && w.Was != [16]byte{} {
		return fmt.Errorf("write to machine %q: Write.Was must be zero when Write.Expect is 0, because a machine that does not exist yet has no token", w.Machine)
	}
	if w.Purge {
		return nil
	}
	if w.Seq == 0 {
		return fmt.Errorf("write to machine %q ends at seq 0: Write.Seq must be at least 1", w.Machine)
	}
	if w.Seq > MaxSeq {
		return fmt.Errorf("write to machine %q ends at seq %d: the maximum is %d", w.Machine, w.Seq, uint64(MaxSeq))
	}
	if w.Seq < w.Expect || w.Seq-w.Expect < uint64(len(w.Events)) {
		return fmt.Errorf("write to machine %q: %s %s not fit between seq %d (Write.Expect) and seq %d (Write.Seq): Seq must be at least Expect plus the number of events", w.Machine, plural.Count(len(w.Events), "event"), plural.Pick(len(w.Events), "does", "do"), w.Expect, w.Seq)
	}
	for i := range w.Snapshots {
		if seq := w.Snapshots[i].Seq; seq > w.Seq {
			return fmt.Errorf("write to machine %q ends at seq %d, so it cannot store a snapshot at the later seq %d", w.Machine, w.Seq, seq)
		}
	}
	if w.TrimTo > w.Seq {
		return fmt.Errorf("write to machine %q ends at seq %d, so it cannot remove events up to the later seq %d: Write.TrimTo must not exceed Write.Seq", w.Machine, w.Seq, w.TrimTo)
	}
	return w.checkRestore()
}

func (w *Write) checkRestore() error {
	if len(w.Restore) > 0 && w.TrimTo > 0 {
		return fmt.Errorf("write to machine %q both trims and restores events, which cannot be combined", w.Machine)
	}
	var seq, pos uint64
	for i := range w.Restore {
		o := &w.Restore[i]
		if o.Seq <= seq || o.Pos <= pos || o.Seq > w.Expect {
			return fmt.Errorf("write to machine %q: invalid Write.Restore: seqs and positions must ascend, and no seq may exceed Write.Expect (%d), but an event has seq %d and position %d (previous event: seq %d, position %d)", w.Machine, w.Expect, o.Seq, o.Pos, seq, pos)
		}
		seq, pos = o.Seq, o.Pos
	}
	return nil
}

// Conflict checks that the machine has not changed since the writer last read it. seq and token
// come from the machine's stored head. Conflict returns a *Conflict if seq differs from w.Expect or
// token differs from w.Was. A zero w.Was matches any token.
//
// If the machine does not exist, the engine should pass zero for both seq and token. If the stored
// token is corrupt, the engine should pass w.Was as token, so that only the seq is compared.
func (w *Write) Conflict(seq uint64, token [16]byte) error {
	other := w.Was != token && w.Was != [16]byte{}
	if w.Expect == seq && !other {
		return nil
	}
	return &Conflict{Machine: w.Machine, Want: w.Expect, Have: seq, Other: w.Expect == seq}
}

// Items returns the number of values that the write stores or removes, as counted by
// Limits.MaxItems: its events, snapshots, dropped snapshots and restored events, plus the head.
func (w *Write) Items() int {
	return 1 + len(w.Events) + len(w.Snapshots) + len(w.Drop) + len(w.Restore)
}

// Check returns an error if the step exceeds the limits. The error matches ErrUnsupported if the
// step writes to several machines and AtomicAcross is false, or if it needs InPlace. It matches
// ErrTooLarge if a key is too long, if there are too many items (see [Write.Items]), or if the
// events, snapshots and heads are too large in total.
func (l Limits) Check(s *Step) error {
	if len(s.Writes) > 1 && !l.AtomicAcross {
		return fmt.Errorf("this engine cannot write to %d machines in one atomic step: %w", len(s.Writes), ErrUnsupported)
	}
	items, size := 0, 0
	for i := range s.Writes {
		w := &s.Writes[i]
		if most := max(l.MaxKey, 1024); len(w.Machine) > most {
			return fmt.Errorf("%w: the key of machine %.32q... has %d bytes, the limit is %d", ErrTooLarge, w.Machine, len(w.Machine), most)
		}
		if w.Purge {
			continue
		}
		if w.InPlace && !l.InPlace {
			return fmt.Errorf("this engine cannot replace events of machine %q in place: %w", w.Machine, ErrUnsupported)
		}
		items += w.Items()
		size += w.size()
	}
	if l.MaxItems > 0 && items > l.MaxItems {
		return fmt.Errorf("%w: step has %d items (events, snapshots and heads), the limit is %d", ErrTooLarge, items, l.MaxItems)
	}
	if l.MaxStep > 0 && size > l.MaxStep {
		return fmt.Errorf("%w: step has %d bytes, the limit is %d", ErrTooLarge, size, l.MaxStep)
	}
	return nil
}

func (w *Write) size() int {
	n := len(w.Head)
	for i := range w.Events {
		n += len(w.Events[i].Bytes)
	}
	for i := range w.Snapshots {
		n += len(w.Snapshots[i].Bytes)
	}
	for i := range w.Restore {
		n += len(w.Restore[i].Bytes)
	}
	return n
}
