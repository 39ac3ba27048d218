package savepoint

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec/carry"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file finds data that the callback of a redaction cannot edit: values that a migration
// removes, and records outside the log.

// A storedPlace names a record or a snapshot.
type storedPlace struct {
	part string
	seq  uint64
}

// blankUnseen empties the strings of a stored event that have no effect on seen, its migrated form.
// fits reports whether a payload migrates to seen.
func (r *redactor) blankUnseen(stored, seen []byte, fits func([]byte) bool) []byte {
	for _, text := range carry.Unseen(stored, seen) {
		blank, err := carry.Replace(stored, text, "")
		if err == nil && fits(blank) && r.changes.Learn(stored, blank) == nil {
			stored = blank
		}
	}
	return stored
}

// noteUnseen remembers the strings of a redacted payload that are not in seen, its migrated form.
func (r *redactor) noteUnseen(part string, seq uint64, stored, seen []byte) {
	if r.unseen == nil {
		r.unseen = map[string]storedPlace{}
	}
	for _, text := range carry.Unseen(stored, seen) {
		r.unseen[text] = storedPlace{part, seq}
	}
}

// checkUnseen lists the places where those strings mention something that was erased elsewhere.
func (r *redactor) checkUnseen() {
	gone := append(r.changes.Replaced(), r.actors...)
	var places []storedPlace
	for _, text := range slices.Sorted(maps.Keys(r.unseen)) {
		p := r.unseen[text]
		if !slices.Contains(places, p) && slices.ContainsFunc(gone, func(name string) bool { return carry.Mentions(text, name) }) {
			places = append(places, p)
			r.cannotReach(p.part, p.seq, errors.New("in a value that a migration removes"))
		}
	}
}

// checkLeftovers lists the records that SnapshotOnly has left before the base, if they may contain
// the data.
func (r *redactor) checkLeftovers(ctx context.Context) error {
	left := r.copied.Records[:len(r.copied.Records)-len(r.records)]
	if len(left) == 0 {
		return nil
	}
	affected, err := r.affects(ctx, nil, left)
	if affected {
		r.left = append(r.left, fmt.Sprintf("records %d to %d (from before the switch to SnapshotOnly; Compact without an archive removes them)", left[0].Seq, left[len(left)-1].Seq))
	}
	return err
}

// affects reports whether the redaction may concern records that it cannot rewrite. Those of a kept
// game are passed to the callback to find out. base is the snapshot before them, or nil.
func (r *redactor) affects(ctx context.Context, base *record.Snapshot, records []archive.Record) (affected bool, err error) {
	defer guard("the Redact callback", &err)
	if base == nil {
		base = &record.Snapshot{Version: r.kind.packed, State: patch.Empty}
	}
	seq, version, state := base.Seq, base.Version, base.State
	try := func(meta Meta) error {
		up, err := r.state(seq, version, state)
		if err != nil {
			return err
		}
		edited := meta
		edited.Tags = slices.Clone(meta.Tags)
		before, after, err := r.show(r.kind.shown(up), &edited)
		affected = err == nil && (!bytes.Equal(before, after) || !reflect.DeepEqual(meta, edited))
		return err
	}
	if !bytes.Equal(state, patch.Empty) {
		if err := try(Meta{Kind: r.kind.name, ID: r.id, Seq: seq}); err != nil {
			return false, err
		}
	}
	log := r.db.logOf(r.kind, r.id)
	_, err = log.in(&machinelog.Copy{Records: records}).Walk(ctx, machinelog.Records(0, engine.All), func(e *machinelog.Entry) (err error) {
		if e.Err != nil {
			return log.lost(e)
		}
		env := e.KeepRecord()
		switch affected = affected || slices.Contains(r.actors, env.Actor); {
		case affected || r.game == nil:
			return nil
		case env.Name == replacedName:
			state, version = env.Payload, env.Version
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
		return try(metaOf(r.kind, r.id, seq, e.Pos, &env))
	})
	return affected, err
}
