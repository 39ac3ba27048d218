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
	"time"

	"github.com/liap-tui/savepoint/internal/async"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/report"
)

// Only Apply may change a state. Check, Phase, Validate, SnapshotWhen, Timer, Labels and the callbacks of
// Update and View see the live state itself, because a copy for each call would cost more
// than the rest of the write. What they change is a mutation. It is found by comparing
// encoded states, undone, and told in the log and in Stats. These are compared:
//
//  1. the live state after each rejected write in which a function has seen it; a large state only
//     after the first such writes and a sample, but then always before it is stored;
//  2. the state before and after each function, in the first writes with each type of
//     event, the first Updates and Views, and later in a sample;
//  3. the state that is to be stored with what the records lead to, in a sample;
//  4. a rebuilt state before and after Validate, always, and Phase, in a sample.
//
// The samples get smaller as states get larger; see weightOf. Once a kind had a mutation, each of its
// calls is compared.

const (
	comparedFirst = 16   // calls of each sort
	comparedWrite = 1024 // of so many later writes one
	comparedView  = 256  // of so many later Views that are measured one
	comparedSee   = 64   // one in this many later calls of a view's see function
	provenState   = 16   // of so many later states that are encoded to be stored one
	confirmations = 8    // replays that have to agree before they count more than the live state
	encodedAgain  = 16   // times that each of the first two states that differ is encoded again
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

// kindMutations is what is known of the functions of a kind.
type kindMutations struct {
	updates, views, states, rejected sampler
	phases, timers, labels           weightedSampler
	callbacks, rejecting             callbackSamplers // of all Updates, and of the rejected ones

	found    atomic.Bool   // a function has changed a state: none is trusted from now on
	epoch    atomic.Uint32 // live states of an earlier epoch are made again from the records
	unsteady atomic.Bool   // an Apply gave another state at a second run: replays prove nothing
	order    atomic.Int32  // of what is encoded; see changed

	unsteadyTypes atomic.Uint32 // how many event types are known to be nondeterministic
	audit         kindAudit
	resaves       resaves
}

// due reports whether a call is compared: one of the first, one of oneIn later ones, or each
// where a function of the kind is known to change states.
func (s *sampler) due(k *kind, oneIn uint32) bool {
	if s.calls.Load() < comparedFirst {
		s.calls.Add(1)
		return true
	}
	return k.mutations.found.Load() || rand.Uint32N(oneIn) == 0
}

// callbackSamplers holds a *sampler for each callback, by the address of its code.
type callbackSamplers struct{ byCode sync.Map }

// first reports whether a call is one of the first of its callback, so that every place in a program
// that changes a state is found early.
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

// first reports whether a call is one of the first n, and counts it then.
func (s *sampler) first(n uint32) bool { return s.calls.Load() < n && s.calls.Add(1) <= n }

// checkEvent calls the Check of an event, if it has one.
func checkEvent(d *draft, t *eventType, ev any) error {
	d.state.compared = t.writes.due(d.m.kind, comparedWrite*weightOf(d.stateSize()))
	if !t.checks {
		return nil
	}
	d.state.checked = t
	before := lend(d)
	err := d.m.kind.check(ev, d.value(), &d.meta)
	takeBack(d, before, "Check", t.name)
	return err
}

// lend is called before a function of the program sees the live state. If the calls of
// the draft are compared it returns the encoded state, for takeBack.
func lend(d *draft) []byte {
	d.state.lent = true
	if !d.state.compared {
		return nil
	}
	return encodeOrNil(d.m.kind, d.m.live)
}

// takeBack undoes what a function has changed since lend returned before.
func takeBack(d *draft, before []byte, function, event string) {
	if before == nil {
		return
	}
	if event != "" {
		function += " of event " + event
	}
	d.m.live = d.db.undo(d.m.kind, d.m.id, d.m.live, before, function)
}

// undo returns st, a state that a function has seen, or, if that has changed it, the state
// that is encoded as before.
func (db *DB) undo(k *kind, id string, st any, before []byte, function string) any {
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

// encodeOrNil returns an encoded state. One that cannot be encoded is not compared.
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

// What is known of the order in which the states of a kind are encoded.
const (
	orderUnknown = iota
	orderFixed
	orderRandom
)

// changed reports whether two encoded states differ. If not even the decoded values of a kind stay
// the same when they are encoded again, its states are not compared. That is found out at the first
// difference.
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
		db.log.Error(fmt.Sprintf("%s changes %s of a %s, which only events may change: the change was undone; append an event whose Apply makes it", by, cmp.Or(field, "the state"), k.name),
			"kind", k.name, "id", id)
	}
}

// mutationLog counts the mutations of a database.
type mutationLog struct {
	mu    sync.Mutex
	stats report.Mutations
	again report.Nondeterminism
	told  map[string]bool // by kind and function
}

// add counts a mutation and reports whether it is the first one by that function.
func (l *mutationLog) add(k *kind, id, by, field string) (first bool) {
	l.mu.Lock()
	l.stats.Count++
	function, source, _ := strings.Cut(by, " (") // see inSource
	l.stats.Kind, l.stats.ID, l.stats.Function, l.stats.Source, l.stats.Field = k.name, id, function, strings.TrimSuffix(source, ")"), field
	l.mu.Unlock()
	return l.first(k.name + "/" + by)
}

// first reports whether what is not in the log yet, and notes that it will be.
func (l *mutationLog) first(what string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.told[what] {
		return false
	}
	if l.told == nil {
		l.told = map[string]bool{}
	}
	l.told[what] = true
	return true
}

func (l *mutationLog) snapshot() (report.Mutations, report.Nondeterminism) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stats, l.again
}

// readOnly calls fn, which calls Timer or Labels with a live state, and undoes what that changes in a sample of the
// calls. It returns the error of fn.
func (db *DB) readOnly(k *kind, id string, st *any, function string, fn func(st any) error) error {
	calls := &k.mutations.timers
	if function == "Labels" {
		calls = &k.mutations.labels
	}
	before := calls.lend(k, *st)
	err := fn(*st)
	if before != nil {
		*st = db.undo(k, id, *st, before, function)
	}
	return err
}

// lendToCallback is lend for the callback of an Update, which asks for the state.
func lendToCallback(d *draft) {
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

// takeBackFromCallback is takeBack for the callback of an Update.
func takeBackFromCallback(d *draft) {
	before := d.state.before
	if before == nil {
		return
	}
	d.state.before = nil
	takeBack(d, before, "the callback of an Update"+inSource(d.state.callback), "")
}

// inSource returns which function of the program a callback is, as " (game.(*Table).Deal.func1, table.go:42)".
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

// takeBackFromView is takeBack for the callback of a View.
func takeBackFromView(db *DB, m *machine, before []byte, callback any) {
	if before != nil {
		m.live = db.undo(m.kind, m.id, m.live, before, "the callback of a View"+inSource(callback))
	}
}

// validRebuilt calls Validate with a state that a replay has made, and undoes what it
// changes: the state may be stored next.
func (db *DB) validRebuilt(k *kind, id string, st *any) error {
	if !k.validates {
		return nil
	}
	before := encodeOrNil(k, *st)
	err := k.valid(k.value(*st))
	if before != nil {
		*st = db.undo(k, id, *st, before, "Validate")
	}
	return err
}

// phaseOfRebuilt is validRebuilt for Phase, which a replay may call after each record: it
// compares a sample of the calls.
func (db *DB) phaseOfRebuilt(k *kind, id string, st *any) (string, error) {
	var before []byte
	if k.phases {
		before = k.mutations.phases.lend(k, *st)
	}
	phase, err := k.phaseOf(k.value(*st))
	if before != nil {
		*st = db.undo(k, id, *st, before, "Phase")
	}
	return phase, err
}

// comparesRejected reports whether the live state is compared after the draft was rejected. A large
// state is compared only if the rejection is among the first with its Check or callback, counting
// those of small states, or in a sample.
func comparesRejected(d *draft) bool {
	k, s, weight := d.m.kind, &d.state, weightOf(len(d.m.encoded.state))
	sampled := k.mutations.rejected.due(k, comparedWrite*weight)
	newCheck := s.checked != nil && s.checked.rejected.first(comparedFirst)
	newCallback := s.asked && k.mutations.rejecting.first(s.callback)
	return weight == 1 || sampled || newCheck || newCallback
}

// restore undoes what the functions of a rejected write have changed, or leaves that to
// encodeProven. It compares the state with a replay, whose result it keeps in encoded form, so that
// further rejected writes cost one encoding each.
func restore(d *draft) {
	m := d.m
	if m.live == nil || !m.known {
		return
	}
	if m.unproven = !comparesRejected(d); m.unproven {
		return
	}
	m.checkSkipped() // The encoding may become the start of later replays.
	live, err := appendState(d.made.payload[:0], m.kind.value(m.live))
	if err != nil { // nobody can have changed it so that it was stored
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

// encodeProven returns the encoded live state, to be stored. In a sample, and whenever there is reason
// for doubt, it compares the state with a replay, which wins if they differ. d is the draft whose
// records follow those of m, and next is the record that it is adding; both may be nil.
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
	if unsteady(db, m.kind) { // a clock that counts seconds gives all replays of one second the same
		return nil
	}
	for range confirmations {
		again, err := replayAgain(m, d, next)
		if err != nil {
			return nil
		}
		if !m.kind.sameStates(first, again) {
			findUnsteady(db, m, d, next)
			return nil
		}
	}
	return first
}

// findUnsteady looks for the event that makes the replays of a machine differ, by applying each
// record twice to the same state. d and next are as in encodeProven.
func findUnsteady(db *DB, m *machine, d *draft, next *record.Envelope) {
	k := m.kind
	var records [][]byte
	for i := range m.encoded.tail.ends {
		records = append(records, m.encoded.tail.record(i))
	}
	if d != nil {
		records = append(records, d.made.records...)
	}
	if next != nil {
		records = append(records, next.Append(nil))
	}
	state, seq := m.encoded.state, m.encoded.seq
	for _, b := range records {
		var after [2][]byte
		var r replay
		for i := range after {
			r = replay{kind: k, id: m.id}
			if r.begin(seq, state) != nil || r.applyTail(1, func(int) []byte { return b }) != nil {
				return
			}
			after[i] = encodeOrNil(k, r.st)
		}
		if state, seq = after[0], seq+1; r.typ != nil && changed(k, after[0], after[1]) {
			db.nondeterministic(k, &appliedEvent{typ: r.typ, id: m.id, seq: seq, after: after[0]}, after[1], nil)
			return
		}
	}
}

func replayAgain(m *machine, d *draft, next *record.Envelope) ([]byte, error) {
	r, err := m.replayed()
	if err != nil {
		return nil, err
	}
	if d != nil {
		if err := r.applyTail(len(d.made.records), func(i int) []byte { return d.made.records[i] }); err != nil {
			return nil, err
		}
	}
	if next != nil {
		if err := r.apply(r.seq+1, next); err != nil {
			return nil, err
		}
	}
	return m.kind.encode(m.kind.value(r.st))
}

// changedField returns the field of the state that differs between two encoded states, or "" where none can be named.
func changedField(k *kind, before, after []byte) string {
	t := k.state
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	how := differences(before, after)
	if t.Kind() != reflect.Struct || customCoding(t) || len(how) == 0 {
		return ""
	}
	if end := strings.IndexAny(how[0], ".[:"); end > 0 {
		return how[0][:end]
	}
	return ""
}

// Replays apply the events of a machine again, after a restart and for each point of the past, and have to lead to the same state. An Apply that reads a clock or a random source,
// or depends on the order of a map, does not. So the first events of each type are applied a second time, to a copy of the state, and the results are compared.
//
// Programs have an Apply that counts, logs or sends something besides. A replay repeats that, and so does a second run, where nobody may have seen one yet. To harm such a program least,
//
//  1. there are few second runs, none of an event that is refused, and under SnapshotOnly only of events that stay in memory, since no others are replayed;
//  2. the caller waits for them: in a program with one goroutine no Apply runs beside another;
//  3. after secondRunWait it waits no longer, and there are no more second runs of that type: one that blocks keeps a copy, and no lock;
//  4. whatever comes of it, the event is stored as the first run left it; see storeOutcome.
//
// To compare only the replays that happen anyway would need none of this. But the first one may come weeks later, with games that are wrong by then. Those are compared too: by Verify,
// and when a machine is loaded (see DB.diverged).
const (
	secondRuns    = 3                       // of each type, right after the first run
	laterRun      = 1100 * time.Millisecond // after which there is one more, for clocks that count seconds
	secondRunWait = 100 * time.Millisecond
	maxSecondRun  = 1 << 20  // bytes of an encoded state: larger ones are left out
	maxKept       = 32 << 10 // bytes of what is kept for the later run
)

// repeats are the second runs of one type of event.
type repeats struct {
	tried sampler                      // events for which a second run was prepared
	made  atomic.Int32                 // runs
	kept  atomic.Pointer[appliedEvent] // for the later run

	unsteady atomic.Bool // Apply is known not to be deterministic
}

// end ends the second runs of the type.
func (r *repeats) end() {
	r.made.Store(secondRuns)
	r.kept.Store(nil)
}

// appliedEvent is an event that was applied once.
type appliedEvent struct {
	typ           *eventType
	id            string
	seq           uint64
	record        []byte
	before, after []byte // encoded states
	at            time.Time
}

// beforeSecondRun returns the encoded state before an event is applied, if there is to be a second run.
func beforeSecondRun(d *draft, t *eventType) []byte {
	k := d.m.kind
	if t.again.made.Load() >= secondRuns || !k.strategy.keepsEvents() && !d.state.unsaved || len(d.m.encoded.state) > maxSecondRun || !t.again.tried.first(comparedFirst) {
		return nil
	}
	if !k.comesBack(d.value()) { // A second run would start from a different state.
		return nil
	}
	return encodeOrNil(k, d.m.live)
}

// runAgain makes the second run of the event that the draft has just added. before is what beforeSecondRun returned.
func runAgain(d *draft, t *eventType, before []byte) {
	k, r := d.m.kind, &t.again
	if a := r.kept.Load(); a != nil && time.Since(a.at) >= laterRun && r.kept.CompareAndSwap(a, nil) {
		applyAgain(d.db, k, a)
	}
	if before == nil {
		return
	}
	a := &appliedEvent{typ: t, id: d.m.id, seq: d.seq, record: bytes.Clone(d.made.records[len(d.made.records)-1]),
		before: before, after: encodeOrNil(k, d.m.live), at: time.Now()}
	if first := r.made.Add(1) == 1; applyAgain(d.db, k, a) && first && len(a.before)+len(a.after)+len(a.record) <= maxKept {
		r.kept.Store(a)
	}
}

// applyAgain applies an event to a copy of the state that it was applied to, and reports whether that leads to the same state. If it does not, or takes too long,
// no event of the type is applied again.
func applyAgain(db *DB, k *kind, a *appliedEvent) (same bool) {
	var again []byte
	var fails error // that of Apply
	ended := async.Call("Apply", func() error {
		return db.callbacks.Run(func() error {
			r := &replay{kind: k, id: a.id}
			err := r.begin(a.seq-1, a.before)
			if err != nil {
				return err
			}
			if fails = r.applyTail(1, func(int) []byte { return a.record }); fails == nil {
				again, err = k.encode(k.value(r.st))
			}
			return err
		})
	})
	select {
	case err := <-ended:
		if err != nil { // nothing can be compared
			a.typ.again.end()
			return false
		}
	case <-time.After(secondRunWait):
		a.typ.again.end()
		return false
	}
	if fails == nil && (a.after == nil || !changed(k, a.after, again)) {
		return true
	}
	db.nondeterministic(k, a, again, fails)
	return false
}

// unsteady reports whether an Apply of the kind is known not to lead to the same state each time, or turns out not to now.
func unsteady(db *DB, k *kind) bool {
	for _, t := range k.types {
		if a := t.again.kept.Load(); a != nil {
			applyAgain(db, k, a)
		}
	}
	return k.mutations.unsteady.Load()
}

// nondeterministic notes an event whose Apply has led to the state again, or has failed, when it was called a second time.
func (db *DB) nondeterministic(k *kind, a *appliedEvent, again []byte, fails error) {
	if !k.markUnsteady(a.typ) || !k.strategy.keepsEvents() { // SnapshotOnly does not ask for determinism.
		return
	}
	l, field := &db.metrics.mutations, ""
	if fails == nil {
		field = changedField(k, a.after, again)
	}
	l.mu.Lock()
	l.again.Count++
	l.again.Kind, l.again.Event, l.again.Field = k.name, a.typ.name, field
	l.mu.Unlock()
	if fails != nil {
		db.log.Error(fmt.Sprintf("Apply of %s/%s fails at a second run, so from now on the full state is stored with each such event: Apply may depend only on the state, the event and its Meta", k.name, a.typ.name),
			"kind", k.name, "id", a.id, "record", a.seq, "error", fails)
		return
	}
	db.log.Error(fmt.Sprintf("Apply of %s/%s gives another %s at a second run, so from now on the full state is stored with each such event: use Meta.Time and Meta.Rand in place of a clock and a random source, sort the keys of a map, or store the value in the event",
		k.name, a.typ.name, cmp.Or(field, "state")), "kind", k.name, "id", a.id, "record", a.seq)
}
