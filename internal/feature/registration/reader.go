package registration

import (
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/upcast"
)

// A reader tells with which of a kind's types the stored values are decoded.
type reader struct{ kind *core.Kind }

func readerOf(k *core.Kind) reader { return reader{k} }

// readsUnchanged returns the name and the Go type with which this build decodes an event that the
// given version stored. If event is empty, it returns the type of the state instead. The type is
// nil if a migration transforms or drops the value, or if this build cannot read it.
func (r reader) readsUnchanged(event string, version uint64) (string, reflect.Type) {
	k := r.kind
	path, err := k.MigrationPath(savepoint.UnpackVersion(version))
	if err != nil {
		return "", nil
	}
	if event == "" {
		if slices.ContainsFunc(path, func(h *upcast.Hop) bool { return h.State != nil }) {
			return "", nil
		}
		return "", k.StateType
	}
	for _, h := range path {
		m := h.Events[event]
		switch {
		case m == nil:
		case m.Drop || m.Up != nil:
			return "", nil
		case m.Rename != "":
			event = m.Rename
		}
	}
	if t := k.Events[event]; t != nil {
		return event, t.GoType
	}
	return "", nil
}

// readsMessages is like readsUnchanged for the protobuf messages in a value. It also returns the
// type of the state for a newer major version: that version's Down functions have only its own
// generated types, so the states that they roll back keep the fields that it has added.
func (r reader) readsMessages(event string, version uint64) (string, reflect.Type) {
	k := r.kind
	if event == "" && savepoint.UnpackVersion(version).Major > k.Version.Major {
		return "", k.StateType
	}
	return r.readsUnchanged(event, version)
}

// hasOutgrown reports whether the kind can still handle all stored records of an event that it no
// longer lists. last is the last version that had the event. Migrations must rename or drop the
// event, for last and for every earlier version.
func hasOutgrown(k *core.Kind, event string, last uint64) bool {
	for _, v := range k.Migrations.Starts {
		if savepoint.PackVersion(v) < last && !k.AcceptsEvent(savepoint.PackVersion(v), event) {
			return false
		}
	}
	return k.AcceptsEvent(last, event)
}
