package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/notes"
)

const editedHelp = "if you have edited events, remove the _snapshot lines after them, and pass -partial"

// notePopulated finds out whether a kind has machines. Call it before the kind's first line is stored.
func (i *importer) notePopulated(ctx context.Context, kind string) error {
	if _, known := i.populated[kind]; known {
		return nil
	}
	kinds, err := i.db.Kinds(ctx)
	i.populated[kind] = slices.ContainsFunc(kinds, func(k savepoint.KindInfo) bool { return k.Name == kind && k.Machines+k.Deleted > 0 })
	return err
}

// noteDifference handles a stored line that shows that a machine's moves replay differently.
func (i *importer) noteDifference(ctx context.Context, m *importedMachine, l *jsonl.Line) error {
	switch {
	case !l.Differs:
		return nil
	case l.HasState: // Nothing has to be declared, because no read applies that move.
		m.contradicted = true
		i.firstContradicted = cmp.Or(i.firstContradicted, l.Number)
		return nil
	case l.OtherRules:
		m.overridden = true
		return nil
	}
	m.undeclared = true
	return i.declareRules(ctx, m, l.Time)
}

// declareRules declares that the kind's records up to now may follow other rules, unless that is
// already declared up to the given time. An export does not say whether a rollback has declared it.
// The declaration covers the whole kind, so it would hide faults in machines that the file had before.
func (i *importer) declareRules(ctx context.Context, m *importedMachine, upTo int64) error {
	store := notes.Store{Engine: bridge.Of(i.db).Engine(), Log: bridge.Of(i.db).Logger()}
	note, _, err := kindnote.Read(ctx, bridge.Of(i.db).Engine(), m.named()) // The kind may have been renamed.
	if err != nil {
		return err
	}
	return kindnote.RollbackTime.Of(cmp.Or(note.StoredAs, m.named())).Update(ctx, store, func(declared *int64) error {
		switch {
		case upTo <= *declared:
		case i.populated[m.named()]:
			return fmt.Errorf("%w: this binary replays the moves of %s/%s differently, although the minor version is the same, and the database already has machines of that kind: import into a new file, or give the changed rule a new minor version; %s",
				savepoint.ErrConflict, m.named(), m.id, editedHelp)
		default:
			*declared = max(*declared, i.now().UnixMicro())
		}
		return nil
	})
}

// compareSnapshot compares an untagged snapshot of an existing record with the state in the database.
// They differ if an earlier export lacked the snapshot, and its import replayed by other rules.
func (i *importer) compareSnapshot(ctx context.Context, m *importedMachine, l *jsonl.Line) {
	if m.skipped || l.Seq != m.line || l.EventDoc == nil || i.stateDiffers(ctx, m, m.at, l.EventDoc) == "" {
		return
	}
	head, _, err := storedAt(ctx, i.db, m.named(), m.id, savepoint.AtSeq(m.at))
	m.skipped = err == nil && !head.Upcast // A migrated state is not comparable with the line.
}

// checkLatestStates returns an error if the application cannot load a machine whose latest state was
// stored without a call of Validate, or if that state's phase would keep it from starting. Earlier
// states may be invalid, as in the original database.
func (i *importer) checkLatestStates(ctx context.Context) error {
	for _, m := range slices.SortedFunc(maps.Values(i.seen), func(a, b *importedMachine) int { return a.last - b.last }) {
		if !m.typed || m.deleted || m.latest == 0 {
			continue
		}
		if err := bridge.Of(i.db).CheckImportedPhase(ctx, m.named(), m.id); err != nil {
			return fmt.Errorf("line %d: %s/%s: %w", m.last, m.named(), m.id, err)
		}
		if !m.unverified {
			continue
		}
		_, _, err := storedAt(ctx, i.db, m.named(), m.id, savepoint.Latest())
		if errors.Is(err, savepoint.ErrProgram) {
			return fmt.Errorf("line %d: this binary cannot load %s/%s: %w; Validate must accept the states that earlier rules have left", m.last, m.named(), m.id, err)
		}
	}
	return ctx.Err()
}

// warnOfRules names the imported machines that a changed rule affects, or may affect.
func (i *importer) warnOfRules() {
	if names := i.named(func(m *importedMachine) bool { return m.undeclared }); names != "" {
		i.c.note("this binary replays the moves of %s differently, although the minor version is the same: the exported states were kept, and the earlier states that they contradict cannot be read; %s", names, editedHelp)
	}
	if names := i.named(func(m *importedMachine) bool { return m.overridden && !m.undeclared }); names != "" {
		i.c.note("the exported states of %s were kept, although this version replays their moves differently: %s", names, editedHelp)
	}
	if names := i.named(func(m *importedMachine) bool { return m.contradicted }); names != "" {
		i.c.note("the recorded states of %s were kept, although this binary's rules give other ones, first in line %d: that is expected after a changed rule; if you have edited events, remove the field %s from there on, and import into a new file",
			names, i.firstContradicted, jsonl.RecordedField)
	}
	if names := i.named(func(m *importedMachine) bool { return m.unfit }); names != "" {
		i.c.note("some earlier states of %s do not fit this binary's version, types or phases: they were stored unchanged, for the release that recorded them", names)
	}
	if names := i.named(func(m *importedMachine) bool { return m.skipped }); names != "" {
		i.c.note("the export has other states than the database for existing records of %s, and those states were not stored: to keep them, import into a new file", names)
	}
	if names := i.named(func(m *importedMachine) bool { return m.otherRules && !m.deleted }); names != "" {
		i.c.note("no stored state follows the last moves of %s, which another minor version has played: if a rule has changed, start and stop that release, export again, and import into a new file", names)
	}
}

// maxNamed is how many machines a warning names.
const maxNamed = 3

// named counts the machines that match, and names the first ones. It returns "" if there are none.
func (i *importer) named(matches func(*importedMachine) bool) string {
	var found []machineName
	for name, m := range i.seen {
		if matches(m) {
			found = append(found, name)
		}
	}
	if len(found) == 0 {
		return ""
	}
	return countAndName(found)
}

// countAndName counts machines, and names the first ones.
func countAndName(all []machineName) string {
	var names []string
	for _, name := range all {
		names = append(names, term.Printable(name.kind+"/"+name.id))
	}
	count := term.Count(len(names), "machine")
	slices.Sort(names)
	if len(names) > maxNamed {
		names = append(names[:maxNamed], "...")
	}
	return count + " (" + strings.Join(names, ", ") + ")"
}
