package core

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/upcast"
)

// An Upcaster converts a machine's data from older versions of its kind to the current version. It
// is not safe for concurrent use.
type Upcaster struct {
	Kind *Kind
	ID   string

	from uint64 // the version at which path starts; 0 = there is no path yet
	path []*upcast.Hop
}

// Hops returns the migration steps from the given version to the kind's version. It caches the last
// result, because consecutive records usually have the same version.
func (u *Upcaster) Hops(from uint64) ([]*upcast.Hop, error) {
	if from == u.Kind.PackedVersion {
		return nil, nil
	}
	if from != u.from || u.from == 0 {
		path, err := u.Kind.MigrationPath(savepoint.UnpackVersion(from))
		if err != nil {
			return nil, err
		}
		u.from = from
		u.path = path
	}
	return u.path, nil
}

// State converts the encoded state b from the given version to the kind's version. It returns b
// itself if no conversion is needed.
func (u *Upcaster) State(seq, version uint64, b []byte) ([]byte, error) {
	path, err := u.Hops(version)
	if err == nil && record.IsStateTail(b) {
		return u.stateOfTail(b)
	}
	if err != nil || len(path) == 0 {
		return b, err
	}
	if version, b, err = u.narrow("", version, b); err != nil {
		return nil, err
	}
	up := make([]*upcast.Migration, 0, len(path))
	for _, h := range path {
		if h.State != nil {
			up = append(up, h.State)
		}
	}
	c := course{up, (*upcast.Migration).CallUp, u.Kind.Fields.Shapes("", version)}
	if u.Kind.Patched != nil {
		return u.patchedState(seq, version, c, b)
	}
	return u.runUp(seq, c, b, u.Kind.StateType, "")
}

// Live is like State, and also decodes the result.
func (u *Upcaster) Live(seq, version uint64, b []byte) (up []byte, st any, err error) {
	if up, err = u.State(seq, version, b); err == nil {
		st, err = u.Kind.Decode(up)
	}
	return up, st, err
}

// event converts an event's name and its encoding b from the given version to the kind's version.
// The returned name is empty if the event was dropped.
func (u *Upcaster) event(seq, version uint64, name string, b []byte) (string, []byte, error) {
	path, err := u.Hops(version)
	if err != nil {
		return "", nil, err
	}
	last := upcast.Renamed(path, name)
	if len(path) == 0 || last == "" {
		return last, b, nil
	}
	if version, b, err = u.narrow(name, version, b); err != nil {
		return "", nil, err
	}
	shapes := u.Kind.Fields.Shapes(name, version)
	var up []*upcast.Migration
	for _, h := range path {
		m := h.Events[name]
		if m == nil {
			continue
		}
		if m.Up != nil {
			up = append(up, m)
		}
		if m.Rename != "" {
			name = m.Rename
		}
	}
	if len(up) == 0 {
		return last, b, nil
	}
	if t := u.Kind.Events[last]; t != nil {
		b, err = u.runUp(seq, course{up, (*upcast.Migration).CallUp, shapes}, b, t.GoType, last)
	}
	return last, b, err
}

// narrow gives b, an event or a state of the given version, the form of the version that
// Kind.readsAs returns, and returns that version. event is empty for a state.
func (u *Upcaster) narrow(event string, version uint64, b []byte) (uint64, []byte, error) {
	k := u.Kind
	from := savepoint.UnpackVersion(version)
	as := k.readsAs(from)
	if as == from {
		return version, b, nil
	}
	newer, older := k.Fields.Shapes(event, version), k.Fields.Shapes(event, savepoint.PackVersion(as))
	if len(newer) == 0 || len(older) == 0 {
		if err := k.NewerEvent(event); err != nil {
			return 0, nil, err
		}
		return 0, nil, fmt.Errorf("%w: kind %q from version %s to %s: change From in Kind.Migrations from %s to %[3]s",
			savepoint.ErrNoMigration, k.Name, from, k.Version, as)
	}
	if slices.Equal(newer, older) {
		return savepoint.PackVersion(as), b, nil
	}
	b, _, err := codec.NarrowToAny(b, newer, older)
	return savepoint.PackVersion(as), b, err
}

// Downcast converts the encoded state b from the kind's version to an older version.
func (u *Upcaster) Downcast(seq uint64, to savepoint.Version, b []byte) ([]byte, error) {
	path, err := u.Hops(savepoint.PackVersion(to))
	if err != nil {
		return nil, err
	}
	if b, err = u.Kind.Adopt(b); err != nil {
		return nil, err
	}
	down := make([]*upcast.Migration, 0, len(path))
	for i := len(path) - 1; i >= 0; i-- {
		if m := path[i].State; m != nil {
			down = append(down, m)
		}
	}
	var shape string
	if known := u.Kind.Fields.Shapes("", savepoint.PackVersion(to)); len(known) > 0 {
		shape = known[0]
	}
	c := course{down, (*upcast.Migration).CallDown, []string{kindnote.ShapeOf(u.Kind.StateType)}}
	b, err = u.run(seq, c, b, shape)
	if m, ok := errors.AsType[*savepoint.MigrationError](err); ok {
		m.From, m.To = m.To, m.From
	}
	return b, err
}

// course is the sequence of migrations that converts a value from one version to another.
type course struct {
	list    []*upcast.Migration
	convert func(*upcast.Migration, savepoint.Doc) (savepoint.Doc, error) // Up or Down
	// from lists the schemas that the value may have; see codec.Shape.
	from []string
}

// runUp runs the Up functions in c on the encoded value b. t is the Go type of the state or, if
// event is not empty, of that event. runUp returns an error unless the result can be decoded into
// t, because a field that t lacks would be lost.
func (u *Upcaster) runUp(seq uint64, c course, b []byte, t reflect.Type, event string) ([]byte, error) {
	up, err := u.run(seq, c, b, kindnote.ShapeOf(t))
	if err != nil || len(c.list) == 0 {
		return up, err
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	var before any
	d := codec.Decoder{Drop: func(path string) bool {
		if before == nil {
			before, _ = codec.Document(b)
		}
		return u.Kind.Fields.MayLose(event, path, before)
	}}
	if err := d.Unmarshal(up, reflect.New(t).Interface()); err != nil {
		last := c.list[len(c.list)-1]
		return nil, &savepoint.MigrationError{
			Kind:  u.Kind.Name,
			ID:    u.ID,
			Seq:   seq,
			Event: last.Event,
			From:  last.From,
			To:    last.To,
			Err:   fmt.Errorf("the result of Up does not fit the application's type: %w", err),
		}
	}
	return up, nil
}

// run runs the migrations in c on the encoded value b. to is the shape of the result, or "" if it
// is unknown.
func (u *Upcaster) run(seq uint64, c course, b []byte, to string) ([]byte, error) {
	if len(c.list) == 0 {
		return b, nil
	}
	d, err := DecodeDoc(b, c.from...)
	for i, m := range c.list {
		if err == nil {
			d, err = c.convert(m, d)
		}
		switch {
		case err != nil:
		case i+1 == len(c.list):
			b, err = EncodeDoc(d, to)
		default: // Re-encode, so that the next migration sees only the documented types.
			if b, err = codec.Marshal(d); err == nil {
				d, err = DecodeDoc(b)
			}
		}
		if err != nil {
			return nil, &savepoint.MigrationError{
				Kind:  u.Kind.Name,
				ID:    u.ID,
				Seq:   seq,
				Event: m.Event,
				From:  m.From,
				To:    m.To,
				Err:   err,
			}
		}
	}
	return b, nil
}

// ValueField is the key under which a Doc holds a state or an event that has no fields of its own,
// such as a number or a slice. No struct field can have this name.
const ValueField = ""

// DecodeDoc decodes b as a Doc. shapes lists the shapes that the value may have. They supply the
// field names if the value was encoded as a list without names.
func DecodeDoc(b []byte, shapes ...string) (savepoint.Doc, error) {
	v, err := codec.Document(b)
	if err != nil {
		return nil, err
	}
	if d, ok := v.(map[string]any); ok {
		return d, nil
	}
	list, _ := v.([]any)
	for _, shape := range shapes { // fields may have been added at the end
		if names := codec.TupleNames(shape); len(names) > 0 && len(names) >= len(list) {
			d := savepoint.Doc{}
			for i, x := range list {
				d[names[i]] = x
			}
			return d, nil
		}
	}
	return savepoint.Doc{ValueField: v}, nil
}

// EncodeDoc encodes a Doc for a type with the given shape, which is "" if it is unknown.
func EncodeDoc(d savepoint.Doc, shape string) ([]byte, error) {
	if v, ok := d[ValueField]; ok && len(d) == 1 && !HasNames(shape) {
		return codec.Marshal(v)
	}
	return codec.Marshal(d)
}

// HasNames reports whether values with the given shape have named fields or keys.
func HasNames(shape string) bool {
	starts := []string{"{", "(", "msg(", "map[string]", "map[key("}
	return slices.ContainsFunc(starts, func(start string) bool { return strings.HasPrefix(shape, start) })
}

// Check upcasts a stored record or snapshot, and returns a *MigrationError if that fails.
func (u *Upcaster) Check(it *machinelog.Entry) (err error) {
	var version uint64
	var name string
	switch e := it.Record; {
	case it.Err != nil:
	case it.IsSnapshot:
		version = it.Snapshot.Version
		_, err = u.State(it.Seq, version, it.Snapshot.State)
	case it.Whole():
		version = e.Version
		_, err = u.State(it.Seq, version, e.Payload)
	case e.Name != record.Deleted && e.Name != record.Marked:
		version, name = e.Version, e.Name
		_, _, err = u.event(it.Seq, version, name, e.Payload)
	}
	if _, named := errors.AsType[*savepoint.MigrationError](err); err == nil || named {
		return err
	}
	if IsUnknownVersion(err) {
		return nil
	}
	return u.Failed(it.Seq, version, name, err)
}

// Failed returns the error for an upcast state or event that the kind's functions reject.
func (u *Upcaster) Failed(seq, version uint64, event string, err error) error {
	return &savepoint.MigrationError{
		Kind:  u.Kind.Name,
		ID:    u.ID,
		Seq:   seq,
		Event: event,
		From:  savepoint.UnpackVersion(version),
		To:    u.Kind.Version,
		Err:   err,
	}
}

// stateOfTail replays a StateTail and returns the resulting state, encoded in the kind's version.
func (u *Upcaster) stateOfTail(b []byte) ([]byte, error) {
	var t record.StateTail
	if err := t.Parse(b); err != nil {
		return nil, err
	}
	r := Replay{kind: u.Kind, id: u.ID}
	enc, err := r.Upcaster().State(t.Seq, t.Version, t.State)
	if err == nil {
		err = r.Begin(t.Seq, enc)
	}
	if err == nil {
		err = r.applyTail(len(t.Records), func(i int) []byte { return t.Records[i] })
	}
	if err != nil {
		return nil, err
	}
	return u.Kind.Encode(u.Kind.Value(r.State))
}

// readsAs returns the version whose form the data of v gets before it is migrated. That is v,
// unless v was rolled back and the next major version is migrated from an older one. The release of
// that older version has read the data as its own, without the fields that it lacks.
func (k *Kind) readsAs(v savepoint.Version) savepoint.Version {
	if k.RollbackTime == 0 || k.Patched != nil || v.Major >= k.Version.Major {
		return v
	}
	if last, ok := k.Migrations.LastStartBefore(v); ok {
		return last
	}
	return v
}

// MigrationPath returns the hops from the given version to the kind's version. Any error matches ErrNewer or
// ErrNoMigration.
func (k *Kind) MigrationPath(from savepoint.Version) ([]*upcast.Hop, error) {
	switch c := cmp.Compare(savepoint.PackVersion(from), k.PackedVersion); {
	case c == 0:
		return nil, nil
	case k.Untyped(): // Without its Go types, a kind shows the data of other versions as stored.
		asStored := &upcast.Migration{From: from, To: k.Version}
		return []*upcast.Hop{{From: from, To: k.Version, State: asStored}}, nil
	case c > 0 && from.Major == k.Version.Major && k.Fields.Accept:
		// The newer version only adds fields.
		return nil, nil
	case c > 0 && from.Major == k.Version.Major:
		return nil, fmt.Errorf("%w: the data has version %s, but the application has %s: run the newer release, or accept the loss of any added fields%s",
			savepoint.ErrNewer, from, k.Version, k.Fields.Accepted.Advice(k.Name))
	case c > 0:
		return nil, fmt.Errorf("%w: the data has version %s, but the application has %s: only the newer release can read it",
			savepoint.ErrNewer, from, k.Version)
	}
	path, ok := k.Migrations.Path(k.readsAs(from), k.Version)
	if !ok {
		return nil, fmt.Errorf("%w: kind %q from version %s to %s: list the migrations between them in Kind.Migrations",
			savepoint.ErrNoMigration, k.Name, from, k.Version)
	}
	return path, nil
}

// Upcasts reports whether data written by the given version goes through migrations.
func (k *Kind) Upcasts(version uint64) bool {
	if version == k.PackedVersion {
		return false
	}
	if len(k.Migrations.Starts) == 0 && !k.Untyped() {
		return false
	}
	path, err := k.MigrationPath(savepoint.UnpackVersion(version))
	return err == nil && len(path) > 0
}

// AcceptsEvent reports whether the kind can handle an event stored by the given version: after migrations,
// the event is either listed in the kind or dropped.
func (k *Kind) AcceptsEvent(version uint64, event string) bool {
	path, err := k.MigrationPath(savepoint.UnpackVersion(version))
	if err != nil {
		// The machine was rolled back; the newer release can read its history.
		return errors.Is(err, savepoint.ErrNewer)
	}
	last := upcast.Renamed(path, event)
	return last == "" || k.Events[last] != nil
}
