package cli

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/codec"
)

// This file finds chess games that an earlier release has imported under another name, so that they
// are not stored twice. A rematch has the same former name, so the name alone proves nothing.

// underStoredName returns l under the former name of its game, if the database has the game under
// that name. Otherwise it returns l.
func (i *importer) underStoredName(ctx context.Context, l *jsonl.Line) (*jsonl.Line, error) {
	if l.Former == nil || l.Name == "" {
		return l, nil
	}
	if !i.renamed[l.ID] && i.seen[machineName{l.Kind, l.ID}] == nil {
		if err := i.findFormer(ctx, l); err != nil {
			return nil, err
		}
	}
	if i.renamed[l.ID] {
		return l.Former.Line()
	}
	return l, nil
}

// findFormer sets i.renamed if the database has the game that begins with l under its former name.
func (i *importer) findFormer(ctx context.Context, l *jsonl.Line) error {
	former, err := l.Former.Line()
	if err != nil || former.Name == "" {
		return err
	}
	if i.seen[machineName{l.Kind, former.ID}] != nil && !i.claimed[former.ID] {
		return nil // It is today's name of another game in the input.
	}
	m, err := i.lookUp(ctx, former)
	if err != nil || m.had == 0 {
		return err
	}
	if former.ID != l.ID { // Otherwise only the data can contain the name.
		if today, err := i.lookUp(ctx, l); err != nil || today.had > 0 {
			return err
		}
	}
	same, known, err := i.sameGame(ctx, m, l)
	switch {
	case err != nil || !same:
		return err
	case !i.claimed[m.id]:
		i.renamed[l.ID], i.claimed[m.id] = true, true
	case !known:
		return fmt.Errorf("%w: %s/%s may be this game or an earlier one of the input, and its records cannot be compared: %s", savepoint.ErrConflict, l.Kind, m.id, archivedHelp)
	}
	return nil
}

// sameGame reports whether m is the game that begins with l. If known is false, m only may be.
func (i *importer) sameGame(ctx context.Context, m *importedMachine, l *jsonl.Line) (same, known bool, err error) {
	var differs, hidden bool
	var seq uint64
	for next := range i.restOfGame(l) {
		if seq++; seq > m.had { // The earlier import may have been interrupted.
			break
		}
		former, err := next.Former.Line()
		if err != nil {
			return false, false, err
		}
		r, err := i.recordAt(ctx, m, seq)
		if err != nil {
			return false, false, err
		}
		if !r.original() {
			hidden = true
		} else if differs = !m.matches(former, r); differs {
			break
		}
	}
	if !differs && !hidden && m.id != l.ID {
		if differs, err = i.wasImportedPast(ctx, m, seq); err != nil {
			return false, false, err
		}
	}
	// Without a record for the end, a short game looks like the beginning of a longer one.
	mayBeShorter := !differs && !hidden && seq > m.had && !i.mapsEnd(l)
	if (!differs && !hidden && !mayBeShorter) || m.id == l.ID { // With one ID, only the name in the data is in question.
		return !differs, true, nil
	}
	// If the mapping has stored the tag, it identifies the game without its records, and also if the
	// mapping or the game's comments have changed since.
	if _, stored, err := storedAt(ctx, i.db, m.named(), m.id, savepoint.AtSeq(m.had)); err == nil {
		state, _ := codec.Document(stored.State) // nil if it is corrupt
		if same, found := hasField(state, l.Former.Tag, l.Former.Value); same || found {
			return same, true, nil
		}
	}
	if mayBeShorter {
		i.c.note("%s begins with all records of %s, and is imported as another game: if an earlier import was interrupted in that one, purge it",
			term.Printable(l.Kind+"/"+l.ID), term.Printable(l.Kind+"/"+m.id))
	}
	same = !differs && seq <= m.had
	return same, !same, nil
}

// mapsEnd reports whether the result of the game that begins with l becomes a record.
func (i *importer) mapsEnd(l *jsonl.Line) (ends bool) {
	for next := range i.restOfGame(l) {
		ends = next.Former.Last && next.Name != ""
	}
	return ends
}

// wasImportedPast reports whether m is longer than the game that was read ahead, which ends at seq.
// Records that the application has added since the import do not count.
func (i *importer) wasImportedPast(ctx context.Context, m *importedMachine, seq uint64) (bool, error) {
	cutOff := slices.ContainsFunc(i.ahead, func(l readLine) bool { return l.err != nil })
	if seq >= m.had || cutOff {
		return false, nil
	}
	last, err := i.recordAt(ctx, m, seq)
	if last == nil {
		return false, err
	}
	lastTime := last.Time // The next call may overwrite last.
	next, err := i.recordAt(ctx, m, seq+1)
	// An import gives a game's records one time, or else the times at which it stores them.
	return next != nil && next.Name[0] != '_' && next.Time-lastTime < time.Minute.Microseconds(), err
}

// hasField searches the nested objects of doc for text fields with the given name. It reports
// whether one has the given value, and whether there is any.
func hasField(doc any, name, value string) (same, found bool) {
	fields, _ := doc.(map[string]any)
	text, found := fields[name].(string)
	same = found && text == value
	for _, v := range fields {
		s, f := hasField(v, name, value)
		same, found = same || s, found || f
	}
	return same, found
}

// A readLine is a line that was read ahead, or the error in reading it.
type readLine struct {
	line *jsonl.Line
	err  error
}

// restOfGame yields first, which is the current line, and the following records of its game. They
// remain to be imported.
func (i *importer) restOfGame(first *jsonl.Line) iter.Seq[*jsonl.Line] {
	return func(yield func(*jsonl.Line) bool) {
		for l, n := first, 0; ; n++ {
			if (l.ID == first.ID && !l.Repeat && !yield(l)) || l.Former.Last {
				return
			}
			if n == len(i.ahead) {
				line, err, _ := i.next()
				i.ahead = append(i.ahead, readLine{line, err})
			}
			if l = i.ahead[n].line; l == nil || i.ahead[n].err != nil {
				return
			}
		}
	}
}
