package cli

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"runtime"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/storage/statedoc"
	"github.com/liap-tui/savepoint/internal/text/settings"
	"github.com/liap-tui/savepoint/internal/text/textfile"
)

// An importedLine is one line of an import, either printed by export or produced by a mapping.
type importedLine struct {
	bridge.Record
	number int // the line number in the input
	kind   string
	id     string
	mapped bool // Seq gives only the order, not the seq in the database
	timed  bool // it has a time
	summed bool // it has a KeySum
	event  any  // the document of the payload
	first  any  // the document of First
	tail   bool // event is the document of a record.StateTail
	placed bool // it has a position
	marks  exportMarks

	// roughTime means that Time is the earliest that a partial time can mean. It is stored, but it
	// cannot order or identify the line, so timed is false.
	roughTime bool
	// withoutNulls, if set, returns event as earlier releases mapped it, which omitted nulls.
	withoutNulls func() any
}

// exportedLines parses lines in the format that export prints.
func exportedLines(in io.Reader, limits lineLimits) iter.Seq2[*importedLine, error] {
	return func(yield func(*importedLine, error) bool) {
		for text, err := range textfile.Lines(in, limits.longest) {
			l := &importedLine{number: text.Number, kind: "imported"}
			if err == nil {
				err = l.parse(text.Text, limits)
			}
			if !yield(l, err) {
				return
			}
		}
	}
}

func (l *importedLine) parse(text []byte, limits lineLimits) error {
	fields, err := limits.object(text, exportJSON)
	if err != nil {
		return err
	}
	seen := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		known := strings.ToLower(name)
		set := lineFields[known]
		if set == nil {
			return unknownField(name)
		}
		if seen[known] != "" {
			return fmt.Errorf("duplicate fields %s and %s: remove one", seen[known], name)
		}
		seen[known] = name
		if fields[name] == nil {
			continue
		}
		if err := set(l, fields[name]); err != nil {
			return fmt.Errorf("%s %w", name, err)
		}
	}
	return l.check()
}

func unknownField(name string) error {
	near := settings.Nearest(name, slices.Sorted(maps.Keys(lineFields)))
	if near != "" {
		near = " (did you mean " + near + "?)"
	}
	return fmt.Errorf("unknown field %q%s; use a mapping file (-map) for lines in other formats", name, near)
}

// check rejects a line with missing or conflicting fields.
func (l *importedLine) check() error {
	switch {
	case l.id == "":
		return errors.New(`missing field "id"`)
	case l.Name == "":
		return errors.New(`missing field "event"`)
	case l.tail && l.Name != record.Replaced && l.Name != snapshotName:
		return errors.New(`field "tail" is allowed only on a _replaced or _snapshot event`)
	case l.first != nil && l.Seq > 1:
		return errors.New("the field initial is allowed only on record 1, because it contains the machine's initial state")
	case l.Seq == 1 && l.Reason == record.Created && l.Name != record.Replaced: // this reason is displayed for a first record, but not stored
		l.Reason = ""
	case (l.Revision != 0 || l.RevisionName != "") && l.Name != record.Replaced:
		return errors.New(`field "revision" is allowed only on a _replaced event`)
	case l.Name == snapshotName:
		l.Snapshot = &record.Snapshot{Version: l.Version, Time: l.Time, Reason: l.Reason, Tags: l.Tags}
	case l.Name != record.Replaced || l.Reason != baseReason:
		if l.Snapshot != nil {
			return errors.New(`field "snapshot" is allowed only on a _replaced event whose reason is "base"`)
		}
	default:
		if l.Snapshot == nil { // printed by an older version of export
			l.Snapshot = &record.Snapshot{Time: l.Time, Created: l.Time, Reason: baseReason}
		}
		s := l.Snapshot
		s.Seq, s.Version, s.Phase, s.Updated, s.Tags = l.Seq, l.Version, l.To, l.Time, l.Tags
	}
	return nil
}

// encode converts the line's event and initial state from documents to their stored form. It then
// releases the documents, which may be large.
func (l *importedLine) encode() (err error) {
	if l.event == nil && l.Name[0] != '_' { // an event without fields
		l.event = map[string]any{}
	}
	if l.tail {
		if l.Payload, err = statedoc.EncodeTail(l.event); err != nil {
			return fmt.Errorf(`field "tail" is set, so "data" must contain a state and the records that follow that state, but "data" is invalid: %w`, err)
		}
	} else if l.event != nil {
		l.Payload, err = codec.Marshal(l.event)
	}
	if err == nil && l.first != nil {
		l.First, err = codec.Marshal(l.first)
	}
	if l.Snapshot != nil {
		l.Snapshot.State = l.Payload
	}
	l.Unsummed = !l.summed
	l.event, l.first = nil, nil
	if len(l.Payload)+len(l.First) > 2<<20 {
		// A document can take a hundred times its encoded size, and the database is about to decode
		// a second copy. The collector's own pacing would let both exist at the same time.
		runtime.GC()
	}
	return err
}

// failed adds the line number to an error, unless the error is about the entire input.
func (l *importedLine) failed(err error) error {
	if l.number == 0 {
		return err
	}
	return fmt.Errorf("line %d: %w", l.number, err)
}

// auxiliary reports whether a line is an untagged snapshot from an export. Export prints such a
// snapshot only because the importing application could not compute its state.
func (l *importedLine) auxiliary() bool {
	return l.History && l.Name == snapshotName && len(l.Tags) == 0
}

// marked returns the seq of the record that the line marks as an error (see Store.Mark). If the
// line is stored at a seq that differs from its seq in the input, the result is shifted by the same
// amount.
func (l *importedLine) marked(seq uint64) uint64 {
	if moved := l.Seq - seq; l.Mark > moved {
		return l.Mark - moved
	}
	return l.Mark
}

func errTwice(l *importedLine) error {
	advice := "remove one of the lines"
	if l.mapped {
		advice = "add a field that tells them apart to the id in the mapping file, or remove one if they are duplicates"
	}
	return fmt.Errorf("%w: this line and an earlier line are both record %d of %s/%s, so two histories may have the same id: %s", savepoint.ErrConflict, l.Seq, l.kind, l.id, advice)
}
