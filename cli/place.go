package cli

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/record"
)

// place sets which record of the machine a line is.
func (i *importer) place(ctx context.Context, m *importedMachine, l *importedLine) (err error) {
	counted := l.Seq == 0
	if counted {
		l.Seq = m.line + 1
	}
	var at uint64
	switch {
	case m.line == 0 && counted:
		at, err = i.counted(ctx, m, l)
	case m.line == 0:
		at, err = i.first(ctx, m, l)
	case l.Name == snapshotName && l.Seq == m.line:
		return nil
	case l.Seq == m.line+1 || l.mapped:
		at = m.at + 1
	case l.Name != record.Replaced && !l.AfterGap && l.History:
		err = fmt.Errorf("record %d of %s/%s follows record %d: lines of the export are missing or out of order. Import it unchanged, or export it again",
			l.Seq, l.kind, l.id, m.line)
	case l.Name != record.Replaced && !l.AfterGap:
		err = fmt.Errorf("record %d of %s/%s follows record %d: what is between them is missing here. If it is in a later line, sort the lines by seq. If it is lost, remove seq from all lines of the machine: their order counts then",
			l.Seq, l.kind, l.id, m.line)
	default: // after records that were lost or given up
		at = m.at + l.Seq - m.line
	}
	if err == nil {
		m.line, m.at, m.last = l.Seq, at, l.number
	}
	return err
}

// first returns which record the first line of a machine is. Those of another program may begin with any number.
func (i *importer) first(ctx context.Context, m *importedMachine, l *importedLine) (uint64, error) {
	if l.Seq == 1 || l.Snapshot != nil || l.AfterGap {
		return l.Seq, nil
	}
	if m.had > 0 && m.base == 0 {
		as := func(seq uint64) bool {
			r, err := i.recordAt(ctx, m, seq)
			return err == nil && r != nil && m.matches(l, r)
		}
		if as(1) && !(l.Seq <= m.had && as(l.Seq)) {
			return 1, nil
		}
	}
	switch {
	case l.Seq <= m.had+1:
		return l.Seq, nil
	case l.mapped && m.had == 0:
		return 1, nil
	case l.History:
		return 0, fmt.Errorf("it is record %d of %s/%s, and the database has %d: the start of the export, or of this machine's lines, is missing. Import the whole export, or its earlier part first",
			l.Seq, l.kind, l.id, m.had)
	}
	return 0, fmt.Errorf("it is record %d of %s/%s, and the database has %d: import those between first, or remove seq from the lines to number them anew",
		l.Seq, l.kind, l.id, m.had)
}

// counted returns which record the first line of a machine is if the lines have no numbers. A log may come in parts, and the same part again: the time of a
// line tells whether it is one of the records that are there. Where it does not, the line is taken for one that is like it.
func (i *importer) counted(ctx context.Context, m *importedMachine, l *importedLine) (uint64, error) {
	if m.had == 0 || l.first != nil || l.Snapshot != nil {
		return 1, nil
	}
	if !l.timed {
		m.alike = true
		return 1, nil
	}
	var newest int64
	if r, err := i.recordAt(ctx, m, m.had); err != nil {
		return 0, err
	} else if r != nil {
		newest = r.Time
	} else if head, _, err := headOf(ctx, i.db, m.named(), l.id); err != nil {
		return 0, err
	} else {
		newest = head.Updated.UnixMicro()
	}
	if l.Time > newest {
		return m.had + 1, nil
	}
	for seq := m.base + 1; seq <= m.had; seq++ {
		r, err := i.recordAt(ctx, m, seq)
		if err != nil {
			return 0, err
		}
		if r != nil && m.matches(l, r) {
			m.alike = l.Time == newest
			return seq, nil
		}
	}
	if l.Time == newest {
		return m.had + 1, nil
	}
	return 1, nil // which differs
}

// unsure says for which machines only the content of the lines tells that they were imported before. It returns an error if they may as well be the next part
// of a log, of which nothing was stored.
func (i *importer) unsure() error {
	alike, short := 0, machineName{}
	for name, m := range i.seen {
		if !m.alike {
			continue
		}
		if alike++; m.at < m.had && (short.id == "" || m.last < i.seen[short].last) {
			short = name
		}
	}
	const advice = "if they are the next part of a log, give them a seq that goes on, or their times"
	if short.id != "" {
		m := i.seen[short]
		return fmt.Errorf("line %d: %s/%s has %d records, and the lines up to here are like some of them: nothing of them was stored. They have neither seq nor times that tell them apart: %s",
			m.last, short.kind, short.id, m.had, advice)
	}
	if alike > 0 {
		i.c.note("the lines of %s have neither seq nor times that tell them apart, and were taken for the records that are like them: %s", count(alike, "machine"), advice)
	}
	return nil
}

// again takes a line with a number that an earlier line of the machine has: the same record once more, or one of another history.
func (i *importer) again(ctx context.Context, m *importedMachine, l *importedLine) error {
	if l.mapped {
		return errTwice(l)
	}
	if n := len(i.waiting); n > 0 {
		if err := i.waiting[n-1].ack.Err(); err != nil {
			return err
		}
	}
	differs, known, err := i.differs(ctx, m, m.at-(m.line-l.Seq), l)
	switch {
	case err != nil:
		return err
	case !known:
		return errTwice(l)
	case differs != "":
		return fmt.Errorf("%w: an earlier line has another record %d of %s/%s, which %s: two histories have the same id", savepoint.ErrConflict, l.Seq, l.kind, l.id, differs)
	}
	i.passed++
	return nil
}

func errTwice(l *importedLine) error {
	advice := "remove one of the lines"
	if l.mapped {
		advice = "put a field into the id of the mapping file that tells them apart, or remove one if they are the same"
	}
	return fmt.Errorf("%w: an earlier line is record %d of %s/%s, too, as if two histories have the same id: %s", savepoint.ErrConflict, l.Seq, l.kind, l.id, advice)
}
