package erasure

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/carry"
	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file redacts the records of the command set. Such a record has three parts that may
// contain the data: its copy of the previous state, the assigned values, and the keys in their
// paths, which are also in the record's default reason.

var (
	errAssigned = errors.New("the command set has assigned a value there: clear it in that record first, or in the same call")
	errNoPaths  = errors.New("the command set may have copied the state there, without listing what it changed: clear the data in that record first, or in the same call")
)

// clearKeepPaths empties the paths in the records of a game of package keep. The callback cannot
// see them, and its patches are complete without them.
func (r *redactor) clearKeepPaths() {
	if r.Kind.Patched == nil {
		return
	}
	for e := range r.all() {
		n := len(e.was.Assigned)
		because := e.now.Because
		if !bytes.Equal(e.was.Payload, e.now.Payload) { // A key may have changed, even an integer.
			r.redactReason(e, make([]string, n), nil)
		} else {
			r.redactReason(e, nil, nil)
		}
		if because != e.now.Because || slices.ContainsFunc(e.was.Assigned, r.namesRemoved) {
			r.first = min(r.first, e.Seq)
		}
		if n > 0 && e.Seq >= r.first {
			e.now.Assigned = make([]string, n)
		}
	}
}

// redactReason redacts the paths in the reason that the command set gives a record by default.
// paths is what e.was.Assigned has become. The strings in the document kept may stay.
func (r *redactor) redactReason(e *redactedRecord, paths []string, kept []byte) {
	list, ok := strings.CutPrefix(e.now.Because, record.BecauseSet)
	if !ok || savepoint.Origin(e.was.Origin) != savepoint.OriginAdmin {
		return
	}
	if n := len(e.was.Assigned); len(paths) >= n && list == strings.Join(e.was.Assigned, ", ") {
		paths = slices.Clone(paths[:n])
		for i := range paths {
			paths[i] = cmp.Or(paths[i], reasonRedacted)
		}
		list = strings.Join(paths, ", ")
	}
	if text, _ := codec.Marshal(list); r.changes.Reveals(text, kept) {
		list = reasonRedacted
	}
	e.now.Because = record.BecauseSet + list
}

// namesRemoved reports whether a path contains a string that the redaction has removed.
func (r *redactor) namesRemoved(path string) bool { return r.changes.Reveals(encodedNames(path), nil) }

// encodedNames returns a document with the field names and keys in a path.
func encodedNames(path string) []byte {
	b, _ := codec.Marshal(edit.Names(path)) // Strings can always be encoded.
	return b
}

// assignedIn returns the values and the keys that the command set has put into the state in env.
func assignedIn(env *record.Envelope) (docs [][]byte) {
	for _, path := range env.Assigned {
		if value := edit.Value(env.Payload, path); value != nil {
			docs = append(docs, value, encodedNames(path))
		}
	}
	return docs
}

// followRepair redacts e, the next record, if it holds a state that the command set has stored.
func (r *redactedReplay) followRepair(e *redactedRecord) error {
	if r.Kind.Patched != nil || !e.was.IsRepairedState() {
		return nil
	}
	r.was.ContinueAs(0)
	r.now.ContinueAs(0)
	before, after := r.states()
	stored, err := r.inCurrentVersion(e.Seq, e.now.Version, e.now.Payload)
	if err == nil {
		err = r.changes.Learn(before, after)
	}
	if err != nil {
		return err
	}
	original, err := r.inCurrentVersion(e.Seq, e.was.Version, e.was.Payload)
	if err != nil {
		return err
	}
	// A callback that changes the state in the record decides about the assigned values.
	edited := len(compare.Encoded(r.Kind, original, stored)) > 0
	paths := edit.Surviving(e.was.Assigned, e.was.Payload, original)
	switch {
	case len(paths) == 0: // It may be the application's own Save, which its callback can judge.
		named := r.named(e.Seq)
		remains := false
		if !edited {
			remains = (!named && carry.Remains(stored, before, after)) || r.changes.Reveals(stored, after)
		}
		if remains {
			r.listUnredactable("record", e.Seq, errNoPaths)
		} else if e.Seq >= r.first && e.was.Version != r.Kind.PackedVersion && !named {
			// It may have dropped fields.
			e.now.Payload = r.inOwnVersion("record", e.Seq, e.now, stored, stored)
		}
	case !edited:
		r.carryAroundRepair(e, paths, stored, before, after)
	case r.changes.Reveals(stored, after):
		e.now.Payload = r.carryInto("record", e.Seq, e.now, before, after)
	}
	if e.Seq < r.first {
		return nil
	}
	e.now.Assigned = r.redactedPaths(e, paths, before, after)
	r.redactReason(e, e.now.Assigned, after)
	if edited && len(paths) > 0 && !slices.Contains(e.now.Assigned, "") {
		// A Rebuild must not take back what the callback has changed outside the paths.
		if stored, err = r.inCurrentVersion(e.Seq, e.now.Version, e.now.Payload); err != nil {
			return err
		}
		again, _ := history.RepeatRepair(r.Kind, e.now.Assigned, stored, after)
		if len(compare.Encoded(r.Kind, again, stored)) > 0 {
			e.now.Assigned = append(e.now.Assigned, "")
		}
	}
	return nil
}

// inCurrentVersion returns a state that the given version has stored, as this release would encode
// it.
func (r *redactor) inCurrentVersion(seq, version uint64, stored []byte) ([]byte, error) {
	_, st, err := r.Live(seq, version, stored)
	if err != nil {
		return nil, err
	}
	return r.Kind.Encode(r.Kind.Value(st))
}

// carryAroundRepair changes stored, the state in e, in the way that the previous state was changed
// from before into after, and keeps the repair. An assigned value is redacted only along with the
// value that it replaced. If it may still contain the data, the record is listed.
func (r *redactedReplay) carryAroundRepair(e *redactedRecord, paths []string, stored, before, after []byte) {
	k := r.Kind
	repairedBefore := before
	repairedAfter := after
	remains := false
	unknown := k.Upcasts(e.was.Version) || slices.Contains(paths, "")
	for _, path := range edit.Outermost(paths) {
		renamed, ok := edit.Renamed(path, before, after)
		if !ok { // carryInto finds the key, or lists the record.
			unknown = true
			continue
		}
		value := edit.Value(stored, path)
		was := edit.Value(before, path)
		now := edit.Value(after, renamed)
		repairedBefore = withValue(k, repairedBefore, path, value)
		if renamed == "" { // The value goes with its place.
			continue
		}
		if value != nil && was != nil && !bytes.Equal(was, now) {
			if carried, err := r.changes.Into(value, was, now, false); err == nil {
				value = carried
			}
			remains = remains || carry.Remains(value, was, now)
		}
		if !remains && value != nil {
			remains = r.changes.Reveals(value, after) || r.changes.Reveals(encodedNames(renamed), after)
		}
		repairedAfter = withValue(k, repairedAfter, renamed, value)
	}
	if unknown { // Any difference may be an assigned value.
		if !remains {
			remains = r.changes.Reveals(stored, after) && e.Seq < r.first
		}
		if carried, err := r.changes.Into(stored, repairedBefore, repairedAfter, false); err == nil {
			remains = remains || carry.Remains(carried, repairedBefore, repairedAfter)
		}
	}
	if remains {
		r.listUnredactable("record", e.Seq, errAssigned)
	} else if e.Seq >= r.first {
		e.now.Payload = r.carryInto("record", e.Seq, e.now, repairedBefore, repairedAfter)
	}
}

// withValue returns state with a value at a path, or without one if value is nil. It returns state
// as it is if the kind's types do not allow that.
func withValue(k *core.Kind, state []byte, path string, value []byte) []byte {
	result, err := func() (b []byte, err error) {
		defer savepoint.Guard("a method of the state", &err)
		b, _, err = edit.Type{Normalize: k.Reencode}.Apply(state, []edit.Assignment{{Path: path, Value: value}}, true)
		return b, err
	}()
	if err != nil {
		return state
	}
	return result
}

// redactedPaths returns the paths of e with the keys that they have after the redaction. A path
// that has lost its place becomes empty. before and after are the previous state.
func (r *redactedReplay) redactedPaths(e *redactedRecord, paths []string, before, after []byte) (result []string) {
	for _, path := range paths {
		was, now := e.was.Payload, e.now.Payload
		if edit.Value(was, path) == nil { // The repair has removed it.
			was, now = before, after
		}
		renamed, _ := edit.Renamed(path, was, now)
		// No state shows what has become of a key that neither has.
		if edit.Value(was, path) == nil {
			olderAndRedacted := r.Kind.Upcasts(e.was.Version) && !bytes.Equal(before, after)
			if r.changes.Reveals(encodedNames(renamed), after) || olderAndRedacted {
				renamed = ""
			}
		}
		result = append(result, renamed)
	}
	return result
}
