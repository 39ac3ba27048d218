package savepoint

import (
	cryptorand "crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/run/sampling"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// eventType describes one of the event types that a kind lists in Kind.Events.
type eventType struct {
	name string
	typ  reflect.Type // the prototype's type: a struct or a pointer to one

	// These are set by planWrites.
	direct  bool              // Apply may get the event itself, instead of a decoded copy
	copier  *codec.FlatCopier // copies the event faster than decoding it; or nil
	audited bool              // the event or the state has parts that auditEvent examines

	drop     func(path string) bool // selects stored fields to discard; nil if there are none
	place    int                    // index among the kind's types
	encoding string                 // PanicError.In for a panic during encoding
	checks   bool                   // it is a Checker
	settled  bool                   // it belongs to the library and leaves nothing to normalize

	// The checks of the application's code.
	writes   sampling.Counter
	rejected sampling.Counter // counts rejected writes in which this type's Check ran last
	again    secondRuns
	audit    eventAudit
	sharing  eventSharing
}

// addEvent adds an event to the kind, or reports why it is invalid.
func (k *kind) addEvent(name string, proto any, problem func(string, ...any)) {
	if err := checkName(name); err != nil {
		problem("event name %q: %v: %s", name, err, nameRule)
	} else if name[0] == '_' {
		problem("event name %q: names that start with _ are reserved: choose a different name", name)
	}
	if proto == nil {
		problem("event %q has no prototype: give a value of its type", name)
		return
	}
	t := reflect.TypeOf(proto)
	elem := t
	if t.Kind() == reflect.Pointer {
		elem = t.Elem()
	}
	if elem.Kind() == reflect.Pointer || elem.Kind() == reflect.Interface {
		problem("event %q is a %s: use a struct or a pointer to one", name, t)
		return
	}
	if first, twice := k.byType[t]; twice {
		problem("type %s has two names, %q and %q: list it once, and use a Migration with Rename for a former name", t, min(first.name, name), max(first.name, name))
		return
	}
	if p := ignoredCheck(t, k.state); p != "" {
		problem("event %q: %s", name, p)
	}
	_, checks := t.MethodByName("Check")
	k.types[name] = &eventType{name: name, typ: t, checks: checks, place: len(k.types),
		encoding: "the encoding of event " + name, settled: codec.KeepSettled[t]}
	k.byType[t] = k.types[name]
}

var errNilEvent = errors.New("the event is nil")

// typeOf returns the type of an event, or ErrBadEvent if the kind does not list it.
func (k *kind) typeOf(ev any) (*eventType, error) {
	if ev == nil {
		return nil, fmt.Errorf("%w: %w", ErrBadEvent, errNilEvent)
	}
	t := reflect.TypeOf(ev)
	if listed, ok := k.byType[t]; ok {
		if t.Kind() == reflect.Pointer && reflect.ValueOf(ev).IsNil() {
			return nil, fmt.Errorf("%w: %w", ErrBadEvent, errNilEvent)
		}
		return listed, nil
	}
	hint := ""
	if t.Kind() == reflect.Pointer {
		if _, ok := k.byType[t.Elem()]; ok {
			hint = ": Kind.Events lists the type as a value, so append a value, not a pointer"
		}
	} else if _, ok := k.byType[reflect.PointerTo(t)]; ok {
		hint = ": Kind.Events lists the type as a pointer, so append a pointer"
	}
	return nil, fmt.Errorf("%w: kind %q lists no event of type %s%s", ErrBadEvent, k.name, t, hint)
}

// decode decodes a stored event. The result is a pointer if the prototype in Kind.Events is a
// pointer, and a value otherwise.
func (t *eventType) decode(payload []byte) (any, error) {
	elem := t.typ
	if elem.Kind() == reflect.Pointer {
		elem = elem.Elem()
	}
	p := reflect.New(elem)
	d := codec.Decoder{Drop: t.drop}
	if err := d.Unmarshal(payload, p.Interface()); err != nil {
		return nil, fmt.Errorf("decode event %q: %w", t.name, err)
	}
	if t.typ.Kind() == reflect.Pointer {
		return p.Interface(), nil
	}
	return p.Elem().Interface(), nil
}

// ignoredCheck detects an event that has a Check method but is not a Checker of the state, so that
// its rules would never run. It returns a description of the problem, or "" if the event is a
// Checker or has no Check.
func ignoredCheck(event, state reflect.Type) string {
	want := fmt.Sprintf("declare func (%s) Check(%s, %s) error, or rename the method if it does not check the rules",
		event, reflect.PointerTo(state), metaType)
	m, ok := event.MethodByName("Check")
	if !ok && event.Kind() != reflect.Pointer {
		m, ok = reflect.PointerTo(event).MethodByName("Check")
	}
	if !ok {
		elem := event
		if event.Kind() == reflect.Pointer {
			elem = event.Elem()
		}
		if in := hiddenCheck(elem); in != "" {
			return fmt.Sprintf("the Check of its embedded %s would never be called, because another Check at the same depth hides it: %s", in, want)
		}
		return ""
	}
	args := slices.Collect(m.Type.Ins())
	found := reflect.FuncOf(args[1:], slices.Collect(m.Type.Outs()), m.Type.IsVariadic())
	checker := reflect.FuncOf([]reflect.Type{reflect.PointerTo(state), metaType}, []reflect.Type{errorType}, false)
	if receiver := args[0]; receiver == event && found == checker {
		return ""
	}
	return fmt.Sprintf("its func (%s) Check%s would never be called: %s", args[0], strings.TrimPrefix(found.String(), "func"), want)
}

var (
	metaType  = reflect.TypeFor[Meta]()
	errorType = reflect.TypeFor[error]()
)

// hiddenCheck returns the path of an embedded field whose type has a Check method, or "" if there
// is none.
func hiddenCheck(event reflect.Type) string {
	if event.Kind() != reflect.Struct { // Embedded pointers are rejected, so the recursion ends.
		return ""
	}
	for f := range event.Fields() {
		if !f.Anonymous {
			continue
		}
		if _, ok := reflect.PointerTo(f.Type).MethodByName("Check"); ok {
			return f.Name
		}
		if in := hiddenCheck(f.Type); in != "" {
			return f.Name + "." + in
		}
	}
	return ""
}

// flat reports whether a value of type t shares no memory but strings with its copies, and is
// unchanged by encoding and decoding.
func flat(t reflect.Type) bool {
	if codec.AdapterOf(t) != nil {
		return false
	}
	switch t.Kind() {
	case reflect.Bool, reflect.String, reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Float64: // Decoding a float32 changes a signaling NaN.
		if predeclared := t.PkgPath() == ""; predeclared {
			return true
		}
		return t.NumMethod() == 0 && reflect.PointerTo(t).NumMethod() == 0
	case reflect.Array:
		return !customCoding(t) && flat(t.Elem())
	case reflect.Struct:
		if customCoding(t) {
			return false
		}
		for i := range t.NumField() {
			f := t.Field(i)
			ordinary := f.IsExported() && !f.Anonymous && f.Tag.Get("msgpack") == ""
			if !ordinary || !flat(f.Type) {
				return false
			}
		}
		return true
	}
	return false
}

// metaOf returns the Meta of an envelope, with Upcast set according to k.
func metaOf(k *kind, id string, seq, pos uint64, e *record.Envelope) Meta {
	m := metaStored(k.name, id, seq, pos, e)
	m.Upcast = k.upcasts(e.Version)
	return m
}

// metaStored returns the Meta of the stored record e. It needs only the name of the kind, so the
// kind does not have to be registered. It does not set Meta.Upcast.
func metaStored(kind, id string, seq, pos uint64, e *record.Envelope) (m Meta) {
	m.set(kind, id, seq, e)
	m.Pos = pos
	m.Drew = len(e.Seed) > 0
	m.Joint = e.Joint
	return m
}

// set fills m from an envelope, except for Pos and Upcast. It skips strings that are already equal,
// because a replay reuses one Meta for all records and each pointer write is expensive while the
// garbage collector runs.
func (m *Meta) set(kind, id string, seq uint64, e *record.Envelope) {
	e.Renew()
	put := func(s *string, v string) {
		if *s != v {
			*s = v
		}
	}
	put(&m.Kind, kind)
	put(&m.ID, id)
	put(&m.Name, e.Name)
	put(&m.From, e.From)
	put(&m.To, e.To)
	put(&m.Actor, e.Actor)
	if e.Reason == "" && seq == 1 {
		put(&m.Reason, reasonCreated)
	} else {
		put(&m.Reason, e.Reason)
	}
	put(&m.Because, e.Because)
	put(&m.Key, e.Key)
	put(&m.Cause, e.Cause)
	put(&m.Correlation, e.Correlation)
	put(&m.Error, e.Error)
	put(&m.Report, e.Report)
	put(&m.RevisionName, e.RevisionName)
	if m.Tags != nil || e.Tags != nil {
		m.Tags = e.Tags
	}
	m.Seq = seq
	m.Time = stored(e.Time)
	m.Version = unpackVersion(e.Version)
	m.Origin = Origin(e.Origin)
	m.Revision = e.Revision
	m.Marked = e.Mark
}

var errNoDraws = errors.New("Apply calls Meta.Rand, but did not when the event was appended, so the record has no random seed")

// draws holds the random number generator of one record. All copies of a Meta share it while Apply
// runs. If Apply draws nothing, it is reused for the next record, so events without random numbers
// do not allocate.
type draws struct {
	state     atomic.Uint32
	seed      []byte // nil until the first call
	generator *rand.Rand
	fixed     *uint64 // if not nil, a new seed is derived from it; see fixedSeed
}

// The states of draws.
const (
	drawsEnded = iota // no Apply is using it
	drawsOpen
	drawsNone // replaying a record that has no seed
)

// seedLen is the length of a stored seed in bytes.
const seedLen = 16

// again prepares d for replaying a record, so that Apply gets the same random numbers again. seed
// is the record's stored seed, and is empty if it has none.
func (d *draws) again(seed []byte) {
	d.seed = seed
	d.generator = nil
	if len(seed) == 0 {
		d.seed = nil
		d.state.Store(drawsNone)
		return
	}
	d.state.Store(drawsOpen)
}

// rand returns the generator of m's record, and chooses a seed if the record has none yet.
func (d *draws) rand(m *Meta) *rand.Rand {
	if d.generator == nil {
		if d.seed == nil && d.fixed != nil {
			d.seed = deriveSeed(*d.fixed, "Apply", m)
		} else if d.seed == nil {
			d.seed = make([]byte, seedLen)
			cryptorand.Read(d.seed)
		}
		var key [32]byte
		copy(key[:], d.seed)
		d.generator = rand.New(rand.NewChaCha8(key))
	}
	return d.generator
}

// A fixedSeed holds the seed that a test has set with savepointtest.FixSeed. There is deliberately
// no option for it: players who know the seed can predict every roll.
type fixedSeed struct{ value atomic.Pointer[uint64] }

// get returns the seed, or nil if seeds are random. s is nil for a kind that is not registered.
func (s *fixedSeed) get() *uint64 {
	if s == nil {
		return nil
	}
	return s.value.Load()
}

// deriveSeed derives the seed of Meta.Rand from the fixed seed of a test. method is "Apply" or
// "Check", and m is the Meta of the event. The seed does not depend on the order in which machines
// are written to. The formula must not change, because the tests of applications rely on the exact
// random numbers.
func deriveSeed(fixed uint64, method string, m *Meta) []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d\x00%s\x00%s\x00%s\x00%d", fixed, method, m.Kind, m.ID, m.Seq))
	return sum[:seedLen]
}

// micros converts a time to its stored form, microseconds since 1970. A time that is out of range
// is clamped.
func micros(t time.Time) int64 { return record.Micros(t) }

// stored converts stored microseconds to a time in UTC.
func stored(us int64) time.Time { return time.UnixMicro(us).UTC() }
