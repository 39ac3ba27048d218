package cli

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A doubt is the reason why a machine's lines may be misplaced in its log. It arises if the records
// that would show their place cannot be compared: they are archived or redacted, or the kind keeps
// none.
type doubt int

const (
	noDoubt doubt = iota

	// doubtContinues: the lines appear to continue the log. They are stored, with a warning.
	doubtContinues
	// doubtOverlaps: the lines begin at an unknown record of the log, so none may be appended.
	doubtOverlaps
)

// original reports whether r is still in the database as it was written.
func (r *existingRecord) original() bool { return r != nil && r.Reason != record.Redacted }

// putUnlessMisplaced appends the record of a line, unless its place in the log is unknown.
func (i *importer) putUnlessMisplaced(ctx context.Context, m *importedMachine, l *jsonl.Line) error {
	if m.doubt == doubtOverlaps {
		return m.errUnchecked()
	}
	err := i.put(ctx, m, l)
	if err == nil && m.doubt == doubtContinues {
		m.doubt = noDoubt // The warning counts each machine once.
		i.unchecked = append(i.unchecked, m)
	}
	return err
}

// warnUnchecked warns about machines whose lines were appended without a comparison.
func (i *importer) warnUnchecked() {
	if len(i.unchecked) == 0 {
		return
	}
	m := i.unchecked[0]
	i.c.note("the lines of %s, starting with %s/%s after its record %d, could not be compared with earlier records: if they were imported before, they are stored twice, so import the log into a new database",
		term.Count(len(i.unchecked), "machine"), m.named(), m.id, m.had)
}

func (m *importedMachine) errUnchecked() error {
	return fmt.Errorf("%w: the lines of %s/%s were not stored, because they may repeat records that are archived, redacted or not kept: import only its new lines, with seq numbers from %d, or %s",
		savepoint.ErrConflict, m.named(), m.id, m.had+1, archivedHelp)
}
