package core

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/upcast"
)

// An idempotency key remembers a hash of its write's content. A repeat of that write has a
// different hash if a release has changed the event in between, or if an encoding method writes
// different bytes for equal values. The code below recognizes such repeats. It never guesses: a
// write that cannot be shown to be a repeat fails with ErrKeyReused, because it would otherwise be
// acknowledged and not stored.

// keyedContent is the content of a write with an idempotency key.
type keyedContent struct {
	Upcaster
	typ     *EventType // nil for a state
	payload []byte
}

// name returns the name of the write's record.
func (c *keyedContent) name() string {
	if c.typ == nil {
		return record.Replaced
	}
	return c.typ.Name
}

func (c *keyedContent) goType() reflect.Type {
	if c.typ == nil {
		return c.Kind.StateType
	}
	return c.typ.GoType
}

// form returns the name and shape under which the content is stored.
func (c *keyedContent) form() kindnote.Shape {
	return kindnote.Shape{Event: c.name(), Text: kindnote.ShapeOf(c.goType())}
}

// forms returns the names and shapes under which a version of the kind has stored what is now the
// content's type. There are several if releases have changed the type but not the version.
func (c *keyedContent) forms(version uint64) (forms []kindnote.Shape) {
	path, err := c.Hops(version)
	if err != nil {
		return nil
	}
	if version == c.Kind.PackedVersion {
		forms = append(forms, c.form())
	}
	for _, s := range c.Kind.Fields.Stored {
		name := record.Replaced
		if s.Event == "" {
			s.Event = name
		} else {
			name = upcast.Renamed(path, s.Event)
		}
		if name == c.name() && slices.Contains(s.Versions, version) {
			forms = append(forms, s)
		}
	}
	return forms
}

// isEarlier reports whether form differs from the content's own.
func (c *keyedContent) isEarlier(form kindnote.Shape) bool {
	now := c.form()
	return form.Event != now.Event || form.Text != now.Text
}

// repeatsHash reports whether the content has the hash of k when it is written as the release that
// stored k would have written it: under the old name, and without the fields that were added since.
// The values of those fields are ignored, because the new release may fill them in for any request.
// This needs no record, so it works after a compaction and under SnapshotOnly.
func (c *keyedContent) repeatsHash(k *KnownKey) bool {
	forms := c.forms(k.Version)
	for _, form := range forms {
		old := c.narrowMatching(k, form, c.payload)
		if old == nil {
			continue
		}
		// A form with more fields has the same hash if they are omitted when empty. It is then
		// unknown which form k has, so the content must match in both.
		first := c.reencode(old)
		for _, other := range forms {
			if c.narrowMatching(k, other, first) != nil && c.narrowMatching(k, other, c.payload) == nil {
				return false
			}
		}
		// If a migration changes the old content, it determines the values of the added fields.
		up, ok := c.upcast(k, form.Event, old)
		if !ok {
			return false
		}
		unchanged := bytes.Equal(up, old)
		return unchanged || c.equals(up)
	}
	return false
}

// narrowMatching converts b, an encoded value of the content's type, to the given form. It returns
// nil unless the result has the hash of k.
func (c *keyedContent) narrowMatching(k *KnownKey, form kindnote.Shape, b []byte) []byte {
	b, err := codec.Narrow(b, c.form().Text, form.Text)
	if err != nil {
		return nil
	}
	if sum, err := KeySum(form.Event, b); err != nil || sum != k.Sum {
		return nil
	}
	return b
}

// rolledBack reports whether k was stored by a newer major version, whose migrations are unknown.
func (c *keyedContent) rolledBack(k *KnownKey) bool {
	return savepoint.UnpackVersion(k.Version).Major > c.Kind.Version.Major
}

// narrowsTo reports whether stored, the event that a newer version wrote with k, has the hash sum
// without the fields that the newer version added.
func (c *keyedContent) narrowsTo(sum uint64, k *KnownKey, stored []byte) bool {
	return slices.ContainsFunc(c.Kind.Fields.Stored, func(s kindnote.Shape) bool {
		if s.Event != c.name() || !slices.Contains(s.Versions, k.Version) {
			return false
		}
		b, err := codec.Narrow(stored, s.Text, c.form().Text)
		if err != nil {
			return false
		}
		got, err := KeySum(s.Event, b)
		return err == nil && got == sum
	})
}

// caveat explains why the content may be the same as that of k although the hashes differ, as text
// to append to an error. It returns "" if the hashes prove that the contents differ.
func (c *keyedContent) caveat(k *KnownKey) string {
	if c.rolledBack(k) {
		return fmt.Sprintf(" (or for the same write in version %s, which was rolled back and cannot be compared: check the machine's state)",
			savepoint.UnpackVersion(k.Version))
	}
	if k.Version != c.Kind.PackedVersion || slices.ContainsFunc(c.forms(k.Version), c.isEarlier) {
		return " (or for the same write in another release, whose record is no longer stored for comparison: check the machine's state)"
	}
	auditor := c.Kind.audit
	if c.typ != nil {
		auditor = c.typ.audit.auditor
	}
	if auditor.Scope()&codec.Methods != 0 {
		return caveatFor(auditor)
	}
	return ""
}

// upcast converts the payload of the write with key k to the kind's version. ok is false unless
// the result has the content's type.
func (c *keyedContent) upcast(k *KnownKey, name string, payload []byte) (up []byte, ok bool) {
	var err error
	if name == record.Replaced {
		up, err = c.State(k.Seq, k.Version, payload)
	} else {
		name, up, err = c.event(k.Seq, k.Version, name, payload)
	}
	return up, err == nil && name == c.name()
}

// equals reports whether b decodes to the same value as the content.
func (c *keyedContent) equals(b []byte) bool { return compare.SameDecoded(b, c.payload, c.decode) }

func (c *keyedContent) decode(b []byte) (any, error) {
	if c.typ != nil {
		return c.typ.Decode(b)
	}
	st, err := c.Kind.Decode(b)
	if err != nil {
		return nil, err
	}
	return c.Kind.Value(st), nil
}

// reencode returns b as the content's type encodes it, or nil if b does not fit the type.
func (c *keyedContent) reencode(b []byte) []byte {
	v, err := c.decode(b)
	if err == nil {
		b, err = codec.Marshal(v)
	}
	if err != nil {
		return nil
	}
	return b
}

// storedContent returns the name and payload of the record that was written with key. The name is
// empty if the record is no longer stored. If the caller is looking for a state, the machine's
// latest state can stand in for the record.
func (db *DB) storedContent(ctx context.Context, m *Machine, key *KnownKey, state bool) (name string, payload []byte, err error) {
	k := m.Kind
	seq := key.Seq
	if !savepoint.KeepsEvents(k.Strategy) {
		wroteLatest := key.Version == k.PackedVersion && m.Seq == seq
		if state && wroteLatest && m.encoded.current(seq) {
			return record.Replaced, m.encoded.state, nil
		}
		return "", nil, nil
	}
	if err := m.AwaitQueued(ctx); err != nil {
		return "", nil, err
	}
	lastTwo := machinelog.Records(max(seq, 2)-2, seq)
	_, err = db.LogOf(k, m.ID).Walk(ctx, lastTwo, func(e *machinelog.Entry) error {
		if e.Record == nil {
			name = ""
		} else if e.Record.Key == key.Name { // The last record has no key if it is a rollback's.
			name, payload = e.Record.Name, slices.Clone(e.Record.Payload)
		}
		return nil
	})
	return name, payload, WrapEngineError(k, m.ID, err)
}
