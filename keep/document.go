package keep

import (
	"bytes"
	"errors"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/bridge/unexported"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/graph"
	"github.com/liap-tui/savepoint/internal/codec/patch"
)

// A Document is a game as it is stored. It is immutable, and is the state type of the
// savepoint.Store that [Store.Machines] returns. To see its fields without the game's type, use
// [savepoint.DB.States].
//
// A few keys in a document are not fields of the game. "$keep" holds the phase, labels and
// deadline. A shared value appears once with an "$id", and elsewhere as a "$ref" to that ID. While
// a game is migrated only in memory, "$before" holds its unmigrated form; no write stores that key.
type Document struct {
	b     []byte
	saved bool // b is known to be from a save by this process; see deadlineOf
}

// MarshalMsgpack returns the stored form, which docs/internals/FORMAT.md specifies. The caller must not
// modify it.
func (d Document) MarshalMsgpack() ([]byte, error) { return d.bytes(), nil }

// UnmarshalMsgpack sets d from b, which holds the stored form that MarshalMsgpack returns.
func (d *Document) UnmarshalMsgpack(b []byte) error {
	if err := codec.Scan(b, codec.Limits{}); err != nil {
		return err
	}
	if codec.ClassOf(b[0]) != codec.Map {
		return errors.New("the encoded game is not a MessagePack map of its fields")
	}
	*d = Document{b: bytes.Clone(b)}
	return nil
}

func (d *Document) bytes() []byte {
	if d.b == nil {
		return []byte{0x80}
	}
	return d.b
}

// current returns the encoded game in the registered version of the kind. A document that was
// migrated in memory also carries its form before the migration, which current omits.
func (d *Document) current() []byte {
	doc, _ := patch.SplitOrigin(d.bytes())
	return doc
}

// empty reports whether d is the state before the first save.
func (d *Document) empty() bool { return len(d.current()) == 1 }

// meta holds the results of a Kind's Deadline, Labels and Phase functions for a game, and the
// Kind's version. It is stored in the game's document, so that writes need not decode the game, and
// so that tools without the game's type can read these values.
type meta struct {
	Deadline time.Time `msgpack:"deadline"`
	Labels   []string  `msgpack:"labels"`
	Phase    string    `msgpack:"phase"`
	Version  string    `msgpack:"version"` // of the Kind; "" after a migration by a different version
}

// append appends m to b as a msgpack map, omitting the fields that are zero.
func (m meta) append(b []byte) []byte {
	header := len(b)
	b = codec.AppendMap(b, 0)
	key := func(name string) []byte {
		b[header]++
		return codec.AppendString(b, name)
	}
	if !m.Deadline.IsZero() {
		b = codec.AppendTime(key("deadline"), m.Deadline)
	}
	if len(m.Labels) > 0 {
		b = codec.AppendArray(key("labels"), len(m.Labels))
		for _, label := range m.Labels {
			b = codec.AppendString(b, label)
		}
	}
	if m.Phase != "" {
		b = codec.AppendString(key("phase"), m.Phase)
	}
	if m.Version != "" {
		b = codec.AppendString(key("version"), m.Version)
	}
	return b
}

// storedMeta returns the phase, labels, deadline and version that are stored in d. It returns the
// zero meta if they are missing or malformed.
func (d *Document) storedMeta() (m meta) {
	b := d.bytes()
	if i, ok := codec.Lookup(b, 0, graph.MetaKey); !ok || codec.Unmarshal(b[i:codec.Skip(b, i, 1)], &m) != nil {
		return meta{}
	}
	return m
}

// A Patch is the event that a save stores, under the name "changed". Its stored form is a document
// of the fields that changed, such as {"players": {1: {"score": 12}}, "turn": 2}.
// [savepoint.DB.Events] and [savepoint.DB.Feed] return that document. It may hold the whole of a
// list or a map in which nearly everything has changed.
type Patch struct {
	b       []byte
	outline patch.Outline // of the document that b was just computed from
	saved   bool          // for Document.saved
	kindSlot
}

// kindSlot holds the result of [exchange.PatchedOf]. It is set only in the Patch that is listed in
// savepoint.Kind.Events, which carries the description of the game's type to savepoint.Register.
type kindSlot = unexported.Slot[*exchange.Patched]

// MarshalMsgpack returns the stored form, which docs/internals/FORMAT.md specifies. The caller must not
// modify it.
func (p Patch) MarshalMsgpack() ([]byte, error) {
	if p.b == nil {
		return patch.Empty, nil
	}
	return p.b, nil
}

// UnmarshalMsgpack sets p from b, which holds the stored form that MarshalMsgpack returns.
func (p *Patch) UnmarshalMsgpack(b []byte) error {
	*p = Patch{b: bytes.Clone(b)}
	return nil
}

// Apply implements [savepoint.Event]. It applies the patch's edits to d.
func (p Patch) Apply(d *Document, _ savepoint.Meta) error {
	edits, _ := p.MarshalMsgpack()
	b, err := p.outline.Apply(d.current(), edits) // The form before a migration no longer describes the game.
	if err != nil {
		return err
	}
	if codec.ClassOf(b[0]) != codec.Map {
		return &patch.Error{Problem: "it replaces the game with a value that has no fields"}
	}
	*d = Document{b: b, saved: p.saved}
	return nil
}
