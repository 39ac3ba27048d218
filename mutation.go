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

	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/internal/threshold"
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
	comparedWrite = 1024 // one in this many later writes
	comparedView  = 256  // one in this many later measured Views
	comparedSee   = 64   // one in this many later calls of a view's see function
	provenState   = 16   // one in this many later states that are encoded for storage
	confirmations = 8    // replays that must agree before they override the live state
	encodedAgain  = 16   // how often each of the first two differing states is encoded again
)

var comparedFirst = threshold.New[uint32]("savepoint.comparedFirst", 16, 1) // this many calls of each sort are always compared at first

// A sampler decides which calls of one sort, such as the writes of one event type, get an expensive
// check. It counts the first calls, which are all checked.
type sampler struct{ calls atomic.Uint32 }

// A weightedSampler is a sampler for calls on states whose size is unknown until they are encoded.
// The larger the last state that it compared, the less often it selects a call, so that the average
// cost of the comparisons stays the same.
type weightedSampler struct {
	sampler
	weight atomic.Uint32 // of the state that was compared last
}

// lend decides whether to check the next call of an application function for mutations of st. If
// so, it returns the encoded state, to be compared with the state after the call. Otherwise it
// returns nil.
func (s *weightedSampler) lend(k *kind, st any) []byte {
	if !s.due(k, comparedWrite*max(1, s.weight.Load())) {
		return nil
	}
	before := encodeOrNil(k, st)
	s.weight.Store(weightOf(len(before)))
	return before
}

// kindMutations tracks whether a kind's functions have been caught mutating a state or behaving
// nondeterministically, and holds the samplers that decide which calls are checked.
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

// due reports whether a call should be checked for mutations. The first comparedFirst calls are all
// checked, and after them a random one in oneIn. Once the kind has had a mutation, every call is
// checked.
func (s *sampler) due(k *kind, oneIn uint32) bool {
	if s.calls.Load() < comparedFirst {
		s.calls.Add(1)
		return true
	}
	return k.mutations.found.Load() || rand.Uint32N(oneIn) == 0
}

// callbackSamplers holds a *sampler for each callback, by the address of its code.
type callbackSamplers struct{ byCode sync.Map }

// first reports whether this is one of the first comparedFirst calls of the given callback.
// Counting each callback separately ensures that a mutation is found early wherever in the
// application it is.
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

// lend must be called before an application function sees the live state. If this write was
// selected to be checked for mutations, lend returns the encoded state, which the caller passes to
// reclaim after the function has returned. Otherwise it returns nil.
func (d *draft) lend() []byte {
	d.state.lent = true
	if !d.state.compared {
		return nil
	}
	return encodeOrNil(d.m.kind, d.m.live)
}

// reclaim undoes and reports any change that an application function has made to the live state.
// before is the result of lend; if it is nil, reclaim does nothing. function and event name the
// function in the report.
func (d *draft) reclaim(before []byte, function, event string) {
	if before == nil {
		return
	}
	if event != "" {
		function += " of event " + event
	}
	d.m.live = d.db.revertMutation(d.m.kind, d.m.id, d.m.live, before, function)
}

// revertMutation checks whether the named application function has modified the state st. before is
// the encoding of st from before the call. If st is unchanged, revertMutation returns it. Otherwise
// it reports the mutation, and returns the state decoded from before.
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

// mutated logs and counts a mutation that has been undone. The argument by names the application
// function that changed a machine's state, and field names what it changed. After the kind's first
// mutation, its other cached machines may be affected too, so they are rebuilt from their records
// at their next use.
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

// lendToCallback is like lend, and is called when the callback of an Update asks for the state. It
// keeps the encoded state in d.state.before, for reclaimFromCallback.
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

// reclaimFromCallback is like reclaim: it undoes any change that the callback of an Update has made
// to the live state since lendToCallback.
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

// lendToView is like draft.lend, for the callback of a View: it returns the encoded state if this
// call is to be checked for mutations, and nil otherwise. measured is set if the View is being
// timed; see sampleViews.
func lendToView(m *machine, measured bool) []byte {
	s := &m.kind.mutations
	if s.views.calls.Load() >= comparedFirst && !measured && !s.found.Load() || !s.views.due(m.kind, comparedView*weightOf(len(m.encoded.state))) {
		return nil
	}
	return encodeOrNil(m.kind, m.live)
}

// reclaimFromView undoes any change that the callback of a View has made to the live state. before
// is the result of lendToView.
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

// phaseOfRebuilt calls Kind.Phase on a replayed state, and undoes a mutation as validRebuilt does.
// A replay may call it after every record, so only a sample of the calls is checked.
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

// comparesRejected reports whether to check the live state for mutations now that the draft's write
// has been rejected. A small state is always checked. A large state is checked in a sample of the
// rejections, and in the first comparedFirst rejections that involve a given Check method or Update
// callback. Rejections with small states count toward that number too.
func (d *draft) comparesRejected() bool {
	k, s, weight := d.m.kind, &d.state, weightOf(len(d.m.encoded.state))
	sampled := k.mutations.rejected.due(k, comparedWrite*weight)
	newCheck := s.checked != nil && s.checked.rejected.first(comparedFirst)
	newCallback := s.asked && k.mutations.rejecting.first(s.callback)
	return weight == 1 || sampled || newCheck || newCallback
}

// revertMutations undoes any change that the functions of a rejected write have made to the live
// state. If comparesRejected returns false, it only marks the machine as unproven, and encodeProven
// checks the state before it is next stored.
//
// A change is found by comparing the live state with a replay. The encoded result of the replay is
// cached, so that each further rejected write costs only one encoding.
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

// encodeProven returns the encoded live state, for storing. In a sample of the calls, and whenever
// there is reason to suspect a mutation, it compares the state with a replay of the records. If
// they differ, the result of the replay replaces the live state.
//
// The replay covers the records of m, then the records of the draft d, and then next, the record
// that d is adding. d and next may be nil.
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
	if normalized { // Otherwise the cause is a wrong Kind.Normalized, which is reported separately.
		db.mutated(m.kind, m.id, "a function that saw the state in an earlier call", changedField(k, replayed, enc))
	}
	return replayed, nil
}

// replayedState replays a machine's records and returns the encoded result, for comparison with
// live, the encoded live state. d and next are as in encodeProven. If the result differs from live,
// the replay is repeated several times to confirm it. replayedState returns nil if the replay
// proves nothing, because it fails or an Apply is not deterministic.
func replayedState(db *DB, m *machine, d *draft, next *record.Envelope, live []byte) []byte {
	first, err := replayAgain(m, d, next)
	if err != nil {
		return nil
	}
	if m.kind.sameStates(first, live) {
		return live // The caller's next comparison is then trivial, even for maps.
	}
	if unsteady(db, m.kind) { // Repeated replays would agree if Apply reads a clock that counts only seconds.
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
