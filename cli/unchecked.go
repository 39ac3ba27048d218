package cli

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/record"
)

// A doubt is the reason why a machine's lines may be misplaced in its log. It arises if the records
// that would show their place cannot be compared: they are archived or redacted, or the kind keeps
// none.
type doubt int

const (
	noDoubt doubt = iota

	// doubtContinues: the lines appear to continue the log. They are stored, with a warning.
	doubtContinues
	// doubtTied: the lines have the time of the latest record, as they would if they were imported
	// twice. They are held back until a later line shows that the input is new.
	doubtTied
	// doubtOverlaps: the lines begin at an unknown record of the log, so none may be appended.
	doubtOverlaps
)

// A heldLine is a line that is held back, with the seq that its record will have.
type heldLine struct {
	*importedLine
	at uint64
}

// original reports whether r is still in the database as it was written.
func (r *existingRecord) original() bool { return r != nil && r.Reason != record.Redacted }

// putUnlessRepeated appends the record of a line, unless the machine may contain it already.
func (i *importer) putUnlessRepeated(ctx context.Context, m *importedMachine, l *importedLine) error {
	switch m.doubt {
	case doubtOverlaps:
		return m.errUnchecked()
	case doubtTied:
		m.held = append(m.held, heldLine{l, m.at})
		if !l.timed || l.Time <= m.held[0].Time {
			return nil
		}
		held := m.held
		m.doubt, m.held = doubtContinues, nil
		for _, h := range held[:len(held)-1] {
			m.at = h.at
			if err := i.put(ctx, m, h.importedLine); err != nil {
				return fmt.Errorf("the earlier %w", h.failed(err))
			}
		}
		m.at = held[len(held)-1].at
	}
	return i.put(ctx, m, l)
}

// unchecked returns an error if lines are still held back at the end of the input. It warns about
// machines whose lines were appended without a comparison.
func (i *importer) unchecked() error {
	var first *importedMachine
	continued := 0
	for _, m := range i.seen {
		if len(m.held) > 0 && (first == nil || m.held[0].number < first.held[0].number) {
			first = m
		}
		if m.doubt == doubtContinues {
			continued++
		}
	}
	if continued > 0 {
		i.c.note("the lines of %s were appended as new, but the earlier records could not be compared with them: any line that was imported before is now stored twice", count(continued, "machine"))
	}
	if first != nil {
		return first.held[0].failed(first.errUnchecked())
	}
	return nil
}

func (m *importedMachine) errUnchecked() error {
	return fmt.Errorf("%w: the lines of %s/%s were not stored, because they may repeat records that are archived, redacted or not kept: import only its new lines, with seq numbers from %d, or %s",
		savepoint.ErrConflict, m.named(), m.id, m.had+1, archivedHelp)
}
