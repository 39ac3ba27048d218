package erasure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec/carry"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file finds data that the callback of a redaction cannot edit: values that Without or a
// migration removes, and records outside the log.

// A storedPlace names a record or a snapshot.
type storedPlace struct {
	part string
	seq  uint64
}

// clearDropped returns d.Redacted, the payload of env, without the player's text in fields that
// this version does not read. grafted means that carry.Changes.Into has not checked d.Redacted.
func (r *redactor) clearDropped(env *record.Envelope, d carry.Older, grafted bool) (b []byte, err error) {
	d.IsField = fieldNames(r.Kind, env)
	d.All = r.Kind.Patched != nil && d.Role == carry.State
	d.Assigned = assignedIn(env)
	if grafted { // Into replaces the erased text in the dropped fields too.
		if b, err := r.changes.Into(d.Redacted, d.Seen, d.Seen, false); err == nil && d.Fits(b) {
			d.Redacted = b
		}
	}
	if b, err = r.changes.ClearDropped(d); err != nil {
		return nil, err
	}
	if grafted {
		if b, err = r.changes.Into(b, d.Seen, d.Seen, false); err != nil || !d.Fits(b) {
			return nil, errDropped
		}
	}
	if d.Role == carry.Event && r.Kind.Upcasts(env.Version) && !d.IsStruct() {
		b = r.blankUnseen(b, d.Seen, d.Fits)
	}
	r.noteUnseen(d, b)
	return b, nil
}

var errDropped = errors.New("in a value that Without or a migration removes")

// fieldNames returns a function that reports whether a key in the payload of env is the name of a
// field. If the stored schema is unknown, every key counts as one.
func fieldNames(k *core.Kind, env *record.Envelope) func(key string) bool {
	event := env.Name
	if k.Patched != nil {
		event = record.GraphShape
	} else if event == record.Replaced {
		event = ""
	}
	var schema strings.Builder
	own := slices.DeleteFunc(k.Fields.Shapes(event, env.Version), func(text string) bool {
		return text == core.UnknownGraph
	})
	for _, s := range k.Fields.Stored { // A rollback can leave fields of other versions.
		if s.Event == event && len(own) > 0 {
			schema.WriteString(s.Text + " ")
		}
	}
	known := map[string]bool{}
	return func(key string) bool {
		is, ok := known[key]
		if !ok {
			is = schema.Len() == 0 || carry.Mentions(schema.String(), key)
			known[key] = is
		}
		return is
	}
}

// blankUnseen empties the strings of a stored event that have no effect on seen, its migrated form.
// fits reports whether a payload migrates to seen.
func (r *redactor) blankUnseen(stored, seen []byte, fits func([]byte) bool) []byte {
	for _, text := range carry.Unseen(stored, seen) {
		blank, err := carry.Replace(stored, text, "")
		if err != nil || !fits(blank) {
			continue
		}
		if err := r.changes.Learn(stored, blank); err == nil {
			stored = blank
		}
	}
	return stored
}

// noteUnseen remembers the strings of b, the redacted form of d, that are not in d.Seen.
func (r *redactor) noteUnseen(d carry.Older, b []byte) {
	if r.unseen == nil {
		r.unseen = map[string]storedPlace{}
	}
	for _, text := range d.Unseen(b) {
		r.unseen[text] = d.Place.(storedPlace)
	}
}

// listUnseen lists the places where the strings in r.unseen mention text that was erased elsewhere,
// and the dropped fields whose text is not known to be another player's.
func (r *redactor) listUnseen() {
	gone := append(r.changes.Replaced(), r.actors...)
	var places []storedPlace
	for _, text := range slices.Sorted(maps.Keys(r.unseen)) {
		p := r.unseen[text]
		mentioned := func(name string) bool { return carry.Mentions(text, name) }
		if !slices.Contains(places, p) && slices.ContainsFunc(gone, mentioned) {
			places = append(places, p)
			r.listUnredactable(p.part, p.seq, errDropped)
		}
	}
	var fields []string
	for _, left := range r.changes.Left() {
		if p := left.Place.(storedPlace); !slices.Contains(places, p) && !slices.Contains(fields, left.Field) {
			fields = append(fields, left.Field)
			r.listUnredactable(p.part, p.seq, fmt.Errorf("in the field %s, which Without or a migration removes, and perhaps in later records: its text may be the player's, but cannot be cleared safely; Compact without an archive removes old records, and DeleteSnapshot old snapshots", left.Field))
		}
	}
}

// listLeftovers lists the records that SnapshotOnly has left before the base, if they may contain
// the data.
func (r *redactor) listLeftovers(ctx context.Context) error {
	s := &r.stored
	if s.lastLeftover == 0 {
		return nil
	}
	affected, err := r.affectsLeftovers(ctx)
	if affected {
		r.unredactable = append(r.unredactable, fmt.Sprintf("records %d to %d (from before the switch to SnapshotOnly; Compact without an archive removes them)",
			s.firstLeftover, s.lastLeftover))
	}
	return err
}

// affectsLeftovers reports whether the redaction may concern the records before the base, which it
// cannot rewrite. Those of a kept game are passed to the callback to find out.
func (r *redactor) affectsLeftovers(ctx context.Context) (affected bool, err error) {
	defer savepoint.Guard("the Redact callback", &err)
	var seq uint64
	version := r.Kind.PackedVersion
	state := patch.Empty
	try := func(meta savepoint.Meta) error {
		up, err := r.State(seq, version, state)
		if err != nil {
			return err
		}
		edited := meta
		edited.Tags = slices.Clone(meta.Tags)
		before, after, err := r.passToCallback(r.Kind.WithoutOrigin(up), &edited)
		affected = err == nil && (!bytes.Equal(before, after) || !reflect.DeepEqual(meta, edited))
		return err
	}
	log := r.log()
	_, err = log.Paged(pageRecords, nil).Walk(ctx, machinelog.Records(0, r.head.Base), func(e *machinelog.Entry) (err error) {
		if e.Err != nil {
			return log.Lost(e)
		}
		env := e.KeepRecord()
		if slices.Contains(r.actors, env.Actor) {
			affected = true
		}
		switch {
		case affected || r.Game == nil:
			return nil
		case env.Name == record.Replaced:
			state = env.Payload
			version = env.Version
		case e.Seq != seq+1: // The state before it is unknown.
			affected = true
			return nil
		case env.Name == record.Changed:
			if state, err = patch.Apply(state, env.Payload); err != nil {
				return err
			}
			version = env.Version
		}
		seq = e.Seq
		return try(core.MetaOf(r.Kind, r.ID, seq, e.Pos, &env))
	})
	return affected, err
}
