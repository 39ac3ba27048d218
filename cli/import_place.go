package cli

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// place determines the seq that a line's record has, or will have, in the database, and stores it
// in m.at.
func (i *importer) place(ctx context.Context, m *importedMachine, l *jsonl.Line) (err error) {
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
	case l.Name == jsonl.SnapshotName && l.Seq == m.line:
		return nil
	case l.Seq == m.line+1 || l.Mapped:
		at = m.at + 1
	case l.Name != record.Replaced && !l.AfterGap && l.History:
		err = fmt.Errorf("record %d of %s/%s follows record %d: lines of the export are missing or out of order; import it unchanged, or export it again",
			l.Seq, l.Kind, l.ID, m.line)
	case l.Name != record.Replaced && !l.AfterGap:
		err = fmt.Errorf("record %d of %s/%s follows record %d: the records between them are missing: sort the lines by seq, or, if the records are lost, remove seq from the machine's lines",
			l.Seq, l.Kind, l.ID, m.line)
	default: // after records that were lost or discarded
		at = m.at + l.Seq - m.line
	}
	if err == nil {
		m.line = l.Seq
		m.at = at
		m.last = l.Number
	}
	return err
}

// first returns the seq in the database for a machine's first line, if that line has a seq. The
// result can differ from the line's own seq, because another program's log may be numbered from any
// value.
func (i *importer) first(ctx context.Context, m *importedMachine, l *jsonl.Line) (uint64, error) {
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
	if l.Mapped && l.Seq <= m.had+1 { // An earlier import may have stored this line as record 1.
		r, err := i.recordAt(ctx, m, 1)
		if err != nil {
			return 0, err
		}
		if !r.original() && (!l.Timed || l.Time == m.created) {
			m.doubt = doubtContinues
		}
	}
	switch {
	case l.Seq <= m.had+1:
		return l.Seq, nil
	case l.Mapped && m.had == 0:
		return 1, nil
	case l.History:
		return 0, fmt.Errorf("this is record %d of %s/%s, but the database has %d of its records: the start of the export is missing, so import that first",
			l.Seq, l.Kind, l.ID, m.had)
	}
	return 0, fmt.Errorf("this is record %d of %s/%s, but the database has only %s of that machine: import the records in between first, or remove seq from the lines to renumber them",
		l.Seq, l.Kind, l.ID, plural.Count(m.had, "record"))
}

// counted returns the seq in the database for a machine's first line, if the lines have no seqs.
// The line may be new, because a log may be imported in parts. It may also repeat an existing
// record, because the same part may be imported twice. counted assumes that a line with the same
// time and content as an existing record repeats that record. Otherwise it decides by the time.
func (i *importer) counted(ctx context.Context, m *importedMachine, l *jsonl.Line) (uint64, error) {
	if m.had == 0 || l.FirstDoc != nil || l.Snapshot != nil {
		return 1, nil
	}
	if !l.Timed {
		m.alike = true
		return 1, nil
	}
	latest := m.updated
	if r, err := i.recordAt(ctx, m, m.had); err != nil {
		return 0, err
	} else if r != nil {
		latest = r.Time
	}
	// Even a line that is later than the last record may exist, because times can go backward.
	hidden := m.base > 0 // the line may be a record that cannot be compared
	for seq := m.base + 1; seq <= m.had; seq++ {
		r, err := i.recordAt(ctx, m, seq)
		switch {
		case err != nil:
			return 0, err
		case r != nil && m.matches(l, r):
			m.alike = l.Time >= latest
			return seq, nil
		case r == nil, !r.original() && r.Time == l.Time:
			hidden = true
		case seq == m.base+1 && r.Time < l.Time && r.Time >= m.created:
			hidden = false
		}
	}
	switch {
	case l.Time == m.created && l.Time < latest:
		return 1, nil
	case l.Time < latest:
		m.doubt = doubtOverlaps
		return 1, nil // the comparison with record 1, if it exists, then reports the conflict
	case hidden && (l.Time == latest || latest < m.created):
		m.doubt = doubtContinues
	}
	return m.had + 1, nil
}

// unsure warns about machines whose lines were skipped as duplicates only because their content
// equals existing records.
//
// It returns an error instead if the lines of such a machine end before its last existing record.
// In that case none of the machine's lines was stored, although they could just as well be new
// records that continue the log.
func (i *importer) unsure() error {
	alike, short := 0, machineName{}
	for name, m := range i.seen {
		if !m.alike {
			continue
		}
		alike++
		if m.at < m.had && (short.id == "" || m.last < i.seen[short].last) {
			short = name
		}
	}
	const advice = "if they continue a log, add their times, or seq numbers that continue from it"
	if short.id != "" {
		m := i.seen[short]
		return fmt.Errorf("line %d: %s/%s has %s, and the lines up to here look like duplicates of %s, so they were not stored: %s",
			m.last, short.kind, short.id, plural.Count(m.had, "record"), plural.Pick(m.had, "it", "some of them"), advice)
	}
	if alike > 0 {
		i.c.note("the lines of %s were treated as duplicates of identical existing records, because no seq or time tells them apart: %s", term.Count(alike, "machine"), advice)
	}
	return nil
}

// again handles a line with the same seq as an earlier line of the machine. It is either a
// duplicate, or a record from a different history.
func (i *importer) again(ctx context.Context, m *importedMachine, l *jsonl.Line) error {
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
		return l.SeqConflict("remove one of the lines")
	case differs != "":
		return fmt.Errorf("%w: record %d of %s/%s appears twice with different content: the earlier line %s: the input uses the same id for two different machines", savepoint.ErrConflict, l.Seq, l.Kind, l.ID, differs)
	}
	i.passed++
	return nil
}
