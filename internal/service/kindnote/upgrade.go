package kindnote

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file reads what only earlier releases of the library have stored: the notes and records of
// file format 1, and the rollbacks of release 0.5.0.

// upgrade converts a note that was just decoded to today's form.
func (n *Note) upgrade() {
	n.fillLast()
	n.fillShapes()
}

// fillLast fills in Last for a note from an older release, which did not record it. It assumes that
// every event was still registered in the kind's highest version.
func (n *Note) fillLast() {
	if n.Last == nil {
		n.Last = map[string]uint64{}
	}
	for name := range n.Events {
		if n.Last[name] == 0 {
			n.Last[name] = n.Version
		}
	}
}

// fillShapes builds Shapes for a format 1 note, which held only the latest shapes.
func (n *Note) fillShapes() {
	if len(n.Shapes) > 0 || n.Number == 0 {
		return
	}
	n.Old = true
	add := func(event, text string, version uint64) {
		if text != "" { // empty if the machines were rolled back to an older version
			n.addShape(event, strings.TrimLeft(text, "*"), "", version)
		}
	}
	add("", n.State, n.Version)
	for _, event := range slices.Sorted(maps.Keys(n.Events)) {
		add(event, n.Events[event], n.Last[event])
		n.Events[event] = ""
	}
	n.State = ""
}

// MayDescribe reports whether s may describe data that a version has stored. Format 1 kept only
// the latest shapes, so they are the best guess for earlier versions.
func (n *Note) MayDescribe(s Shape, version uint64) bool {
	return n.Old || slices.Contains(s.Versions, version)
}

// hasField reports whether a document contains the field at path. Where the path crosses a slice or
// a map, any element may contain it.
func hasField(doc any, path []string) bool {
	if len(path) == 0 {
		return true
	}
	in := func(v any) bool { return hasField(v, path) }
	switch doc := doc.(type) {
	case []any:
		return slices.ContainsFunc(doc, in)
	case map[int64]any:
		return slices.ContainsFunc(slices.Collect(maps.Values(doc)), in)
	case map[uint64]any:
		return slices.ContainsFunc(slices.Collect(maps.Values(doc)), in)
	case map[string]any:
		if v, there := doc[path[0]]; there && hasField(v, path[1:]) {
			return true
		}
		return slices.ContainsFunc(slices.Collect(maps.Values(doc)), in)
	}
	return false
}

// Left returns the fields that have been dropped while reading data from file format 1; see
// Note.Old.
func (f *Fields) Left() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.ignored)
}

// ignores reports whether a field that the application no longer has may be dropped, because the
// data may be of file format 1. If so, it records the field, and warns of the first one of a kind.
func (f *Fields) ignores(kind, field string) bool {
	if !f.Old {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Contains(f.ignored, field) {
		return true
	}
	f.ignored = append(f.ignored, field)
	if len(f.ignored) == 1 {
		f.Log.Warn("ignoring fields of old records: they were written in file format 1, and the application's types no longer have those fields", "kind", kind, "first", field)
	}
	return true
}

// An End is the point in a rollback of savepoint 0.5.0 after which only an older version has
// written.
type End struct {
	Pos                 uint64 // the database's last position
	Time                int64
	To                  uint64
	Restore, AcceptLoss bool
}

// Label ends the reason of the snapshots in which savepoint 0.5.0 holds what the rollback has
// dropped.
func (r *Rollback) Label() string { return fmt.Sprintf(record.SnapshotSetAside, r.Pos) }
