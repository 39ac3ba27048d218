package savepoint

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"path"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/report"
)

// Only Apply may change a state. Check, Phase, Validate, SnapshotWhen, Timer, Labels and the
// callbacks of Update and View get the live state itself, because a copy for each call would cost
// more than the rest of the write. A change that they make is called a mutation. It is detected by
// comparing encoded states, undone, and reported in the log and in Stats. The comparisons are:
//
//   - The live state, after each rejected write in which a function has seen it. A large state is
//     compared only after the first few such writes and a sample of later ones, but then always
//     before it is stored.
//   - The state before and after each function, in the first writes of each event type, the first
//     Updates and Views, and a sample of later ones.
//   - The state about to be stored against a replay of the records, in a sample.
//   - A rebuilt state before and after Validate, always, and before and after Phase, in a sample.
//
// Larger states are sampled less often; see weightOf. Once a kind has had a mutation, all of its
// calls are compared.

const (
	comparedFirst = 16   // the first calls of each sort that are always compared
	comparedWrite = 1024 // one in this many later writes
	comparedView  = 256  // one in this many later measured Views
	comparedSee   = 64   // one in this many later calls of a view's see function
	provenState   = 16   // one in this many later states that are encoded for storage
	confirmations = 8    // replays that must agree before they override the live state
	encodedAgain  = 16   // how often each of the first two differing states is encoded again
)

// sampler counts the first calls of one sort.
type sampler struct{ calls atomic.Uint32 }

// A weightedSampler samples calls with states whose size is unknown until they are encoded. Each
// comparison pays for itself by making the next one rarer.
type weightedSampler struct {
	sampler
	weight atomic.Uint32 // of the state that was compared last
}

// lend returns the encoded state if the call is to be compared, or nil.
func (s *weightedSampler) lend(k *kind, st any) []byte {
	if !s.due(k, comparedWrite*max(1, s.weight.Load())) {
		return nil
	}
	before := encodeOrNil(k, st)
	s.weight.Store(weightOf(len(before)))
	return before
}

// kindMutations tracks what is known about the behavior of a kind's functions.
type kindMutations struct {
	updates, views, states, rejected sampler
	phases, timers, labels           weightedSampler
	callbacks, rejecting             callbackSamplers // of all Updates, and of the rejected ones

	found    atomic.Bool   // a function has mutated a state, so none is trusted from now on
	epoch    atomic.Uint32 // live states from an earlier epoch are rebuilt from the records
	unsteady atomic.Bool   // an Apply is nondeterministic, so replays prove nothing
	order    atomic.Int32  // whether the encoding order is stable; see changed

	nondeterministicTypes atomic.Uint32 // how many event types are known to be nondeterministic
	audit                 kindAudit
	resaves               resaves
}

// due reports whether a call should be compared. The first calls are, and then one in oneIn, or all
// of them once the kind is known to mutate states.
func (s *sampler) due(k *kind, oneIn uint32) bool {
	if s.calls.Load() < comparedFirst {
		s.calls.Add(1)
		return true
	}
	return k.mutations.found.Load() || rand.Uint32N(oneIn) == 0
}

// callbackSamplers holds a *sampler for each callback, by the address of its code.
type callbackSamplers struct{ byCode sync.Map }

// first reports whether a call is among the first of its callback, so that every place in the
// application that mutates a state is found early.
func (c *callbackSamplers) first(callback any) bool {
	v := reflect.ValueOf(callback)
	if v.Kind() != reflect.Func {
		return false
	}
	s, known := c.byCode.Load(v.Pointer())
	if !known {
		s, _ = c.byCode.LoadOrStore(v.Pointer(), new(sampler))
	}
	return s.(*sampler).first(comparedFirst)
}

// first reports whether a call is among the first n, and if so counts it.
func (s *sampler) first(n uint32) bool { return s.calls.Load() < n && s.calls.Add(1) <= n }

// checkEvent calls the Check of an event, if it has one.
func (d *draft) checkEvent(t *eventType, ev any) error {
	d.state.compared = t.writes.due(d.m.kind, comparedWrite*weightOf(d.stateSize()))
	if !t.checks {
		return nil
	}
	d.state.checked = t
	before := d.lend()
	err := d.m.kind.check(ev, d.value(), &d.meta)
	d.reclaim(before, "Check", t.name)
	return err
}

// lend must be called before an application function sees the live state. If the draft's calls are
// being compared, it returns the encoded state for reclaim.
func (d *draft) lend() []byte {
	d.state.lent = true
	if !d.state.compared {
		return nil
	}
	return encodeOrNil(d.m.kind, d.m.live)
}

// reclaim undoes any change that a function has made since lend returned before.
func (d *draft) reclaim(before []byte, function, event string) {
	if before == nil {
		return
	}
	if event != "" {
		function += " of event " + event
	}
	d.m.live = d.db.revertMutation(d.m.kind, d.m.id, d.m.live, before, function)
}

// revertMutation returns st if the function has left it unchanged. Otherwise it reports the
// mutation, and returns the state decoded from before.
func (db *DB) revertMutation(k *kind, id string, st any, before []byte, function string) any {
	after := encodeOrNil(k, st)
	if after != nil && !changed(k, before, after) {
		return st
	}
	undone, err := k.decode(before)
	if err != nil {
		return st
	}
	db.mutated(k, id, function, changedField(k, before, after))
	return undone
}

// encodeOrNil returns the encoded state, or nil if encoding fails. Such a state is not compared.
func encodeOrNil(k *kind, st any) []byte {
	b, err := k.encode(k.value(st))
	if err != nil {
		return nil
	}
	return b
}

// sameEncoded reports whether two encoded states are the same document.
func sameEncoded(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	x, errX := codec.ContentSum(a)
	y, errY := codec.ContentSum(b)
	return errX == nil && errY == nil && x == y
}

// Whether the states of a kind are encoded in a stable order.
const (
	orderUnknown = iota
	orderFixed
	orderRandom
)

// changed reports whether two encoded states differ. If a kind's states do not even survive being
// decoded and encoded again, they are never reported as changed. This is tested when the first
// difference is seen.
func changed(k *kind, a, b []byte) bool {
	o := &k.mutations.order
	if k.sameStates(a, b) || o.Load() == orderRandom {
		return false
	}
	for _, enc := range [][]byte{a, b} {
		for n := 0; n < encodedAgain && o.Load() == orderUnknown; n++ {
			st, err := k.decode(enc)
			if err != nil || !k.sameStates(enc, encodeOrNil(k, st)) {
				o.Store(orderRandom)
				return false
			}
		}
	}
	o.CompareAndSwap(orderUnknown, orderFixed)
	return o.Load() == orderFixed
}

// mutated reports that a function has changed a field of a machine's state, and that the change was
// undone. The other machines of the kind are rebuilt from their records at their next use.
func (db *DB) mutated(k *kind, id, by, field string) {
	if !k.mutations.found.Swap(true) {
		k.mutations.epoch.Add(1)
	}
	if db.metrics.mutations.add(k, id, by, field) {
		db.log.Error(fmt.Sprintf("%s changes %s of a %s, but only events may change the state: the change was undone; make the change in the Apply of an event instead", by, cmp.Or(field, "the state"), k.name),
			"kind", k.name, "id", id)
	}
}

// mutationLog counts the mutations of a database.
type mutationLog struct {
	mu     sync.Mutex
	stats  report.Mutations
	again  report.Nondeterminism
	logged logOnce // by kind and function
}

// add counts a mutation and reports whether it is that function's first.
func (l *mutationLog) add(k *kind, id, by, field string) (first bool) {
	l.mu.Lock()
	l.stats.Count++
	function, source, _ := strings.Cut(by, " (") // see inSource
	l.stats.Kind, l.stats.ID, l.stats.Function, l.stats.Source, l.stats.Field = k.name, id, function, strings.TrimSuffix(source, ")"), field
	l.mu.Unlock()
	return l.logged.first(k.name + "/" + by)
}

func (l *mutationLog) snapshot() (report.Mutations, report.Nondeterminism) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stats, l.again
}

// readOnly calls fn, which calls Timer or Labels on a live state, and undoes mutations in a sample
// of the calls. It returns the error from fn.
func (db *DB) readOnly(k *kind, id string, st *any, function string, fn func(st any) error) error {
	calls := &k.mutations.timers
	if function == "Labels" {
		calls = &k.mutations.labels
	}
	before := calls.lend(k, *st)
	err := fn(*st)
	if before != nil {
		*st = db.revertMutation(k, id, *st, before, function)
	}
	return err
}

// lendToCallback is lend for an Update callback that requests the state.
func (d *draft) lendToCallback() {
	s, k := &d.state, d.m.kind
	if d.h.Deleted || s.before != nil {
		return
	}
	if !s.asked {
		s.asked, s.watched = true, k.mutations.updates.due(k, comparedWrite*weightOf(d.stateSize())) || k.mutations.callbacks.first(s.callback)
	}
	s.lent = true
	if s.watched {
		s.before = encodeOrNil(k, d.m.live)
	}
}

// reclaimFromCallback is reclaim for the callback of an Update.
func (d *draft) reclaimFromCallback() {
	before := d.state.before
	if before == nil {
		return
	}
	d.state.before = nil
	d.reclaim(before, "the callback of an Update"+inSource(d.state.callback), "")
}

// inSource returns the name and location of a callback, such as " (game.(*Table).Deal.func1,
// table.go:42)".
func inSource(callback any) string {
	v := reflect.ValueOf(callback)
	if v.Kind() != reflect.Func {
		return ""
	}
	f := runtime.FuncForPC(v.Pointer())
	if f == nil {
		return ""
	}
	file, line := f.FileLine(v.Pointer())
	return fmt.Sprintf(" (%s, %s:%d)", path.Base(f.Name()), path.Base(file), line)
}

// lendToView is lend for the callback of a View. measured is set for one View in
// sampleViews.
func lendToView(m *machine, measured bool) []byte {
	s := &m.kind.mutations
	if s.views.calls.Load() >= comparedFirst && !measured && !s.found.Load() || !s.views.due(m.kind, comparedView*weightOf(len(m.encoded.state))) {
		return nil
	}
	return encodeOrNil(m.kind, m.live)
}

// reclaimFromView is reclaim for the callback of a View.
func reclaimFromView(db *DB, m *machine, before []byte, callback any) {
	if before != nil {
		m.live = db.revertMutation(m.kind, m.id, m.live, before, "the callback of a View"+inSource(callback))
	}
}

// validRebuilt calls Validate on a replayed state and undoes any mutation, because the state may be
// stored next.
func (db *DB) validRebuilt(k *kind, id string, st *any) error {
	if !k.validates {
		return nil
	}
	before := encodeOrNil(k, *st)
	err := k.valid(k.value(*st))
	if before != nil {
		*st = db.revertMutation(k, id, *st, before, "Validate")
	}
	return err
}

// phaseOfRebuilt is like validRebuilt, but for Phase. A replay may call it after every record, so
// only a sample of the calls is compared.
func (db *DB) phaseOfRebuilt(k *kind, id string, st *any) (string, error) {
	var before []byte
	if k.phases {
		before = k.mutations.phases.lend(k, *st)
	}
	phase, err := k.phaseOf(k.value(*st))
	if before != nil {
		*st = db.revertMutation(k, id, *st, before, "Phase")
	}
	return phase, err
}

// comparesRejected reports whether the live state is compared after the draft was rejected. A large
// state is compared only if the rejection is among the first with its Check or callback, counting
// those of small states, or in a sample.
func (d *draft) comparesRejected() bool {
	k, s, weight := d.m.kind, &d.state, weightOf(len(d.m.encoded.state))
	sampled := k.mutations.rejected.due(k, comparedWrite*weight)
	newCheck := s.checked != nil && s.checked.rejected.first(comparedFirst)
	newCallback := s.asked && k.mutations.rejecting.first(s.callback)
	return weight == 1 || sampled || newCheck || newCallback
}

// revertMutations undoes what the functions of a rejected write have changed, or leaves that to
// encodeProven. It compares the state with a replay, whose result it keeps in encoded form, so that
// further rejected writes cost one encoding each.
func (d *draft) revertMutations() {
	m := d.m
	if m.live == nil || !m.known {
		return
	}
	if m.unproven = !d.comparesRejected(); m.unproven {
		return
	}
	m.checkSkipped() // The encoding may become the start of later replays.
	live, err := appendState(d.made.payload[:0], m.kind.value(m.live))
	if err != nil { // A state that cannot be encoded cannot have been stored.
		m.live = nil
		return
	}
	d.made.payload = live
	if !m.encoded.current(m.seq) {
		enc := replayedState(d.db, m, nil, nil, live)
		if enc == nil {
			enc = live
		}
		m.encoded.reset(bytes.Clone(enc), m.seq)
	}
	if changed(m.kind, m.encoded.state, live) {
		m.live = nil
		d.db.mutated(m.kind, m.id, "a function that saw the state of a refused write", changedField(m.kind, m.encoded.state, live))
	}
}

// encodeProven returns the encoded live state, to be stored. In a sample, and whenever there is
// reason for doubt, it compares the state with a replay, which wins if they differ. d is the draft
// whose records follow those of m, and next is the record that it is adding; both may be nil.
func encodeProven(db *DB, m *machine, d *draft, next *record.Envelope) ([]byte, error) {
	k, oneIn := m.kind, provenState
	if d != nil { // a long draft is compared less often, because each time all of its records are replayed
		oneIn = max(oneIn, len(d.made.records)/4)
	}
	normalized := m.checkSkipped()
	enc, err := m.encodeLive()
	// Package keep compares the result of each patch itself, and its states are immutable.
	if err != nil || k.patched != nil || normalized && !m.unproven && !k.mutations.states.due(k, uint32(oneIn)) {
		return enc, err
	}
	m.unproven = false
	replayed := replayedState(db, m, d, next, enc)
	if replayed == nil || !changed(k, replayed, enc) {
		return enc, nil
	}
	if m.live, err = k.decode(replayed); err != nil {
		return nil, err
	}
	if normalized { // Otherwise the false declaration explains the difference, and is reported.
		db.mutated(m.kind, m.id, "a function that saw the state in an earlier call", changedField(k, replayed, enc))
	}
	return replayed, nil
}

// replayedState returns the encoded result of a replay, or nil if that proves nothing because it
// fails or an Apply is not deterministic. d and next are as in encodeProven. A result that differs
// from live must be confirmed by further replays.
func replayedState(db *DB, m *machine, d *draft, next *record.Envelope, live []byte) []byte {
	first, err := replayAgain(m, d, next)
	if err != nil {
		return nil
	}
	if m.kind.sameStates(first, live) {
		return live // The caller's next comparison is then trivial, even for maps.
	}
	if unsteady(db, m.kind) { // Replays within one second agree even if Apply reads a clock with a resolution of seconds.
		return nil
	}
	for range confirmations {
		again, err := replayAgain(m, d, next)
		if err != nil {
			return nil
		}
		if !m.kind.sameStates(first, again) {
			findNondeterministic(db, m, d, next)
			return nil
		}
	}
	return first
}
