package savepoint

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/async"
	"github.com/liap-tui/savepoint/internal/run/sampling"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A replay cannot reproduce an event whose Apply is not deterministic. Once an event type is known
// to be nondeterministic, the state after each of its events is stored in the same transaction.
// That state is called the event's outcome, and is stored as a snapshot with the tag
// record.TagNondeterministic. Rebuilds start at the latest snapshot, and tagged snapshots are never
// pruned, so that Apply is never run again for the event. Outcomes are ordinary snapshots, so every
// release can read them.
//
// Which event types are nondeterministic is remembered only until the database is closed. Once the
// Apply is fixed, no more outcomes are stored.
//
// At, undo, Fork, export and import use the outcomes too. Verify still reports the events. Redact
// carries its change into them. Only Rebuild runs Apply again.
// Under SnapshotOnly nothing is reported, because only events from Go that are still in memory are
// ever replayed. They are protected in the same way.

// maxOutcomeBytes limits how large a write grows by storing a snapshot after each nondeterministic
// event. Above this size, each new snapshot replaces the previous one; see makeRoomForOutcome.
const maxOutcomeBytes = 64 << 20

// kindDeterminism tracks whether the Apply methods of a kind have been found to be
// nondeterministic.
type kindDeterminism struct {
	unsteady atomic.Bool   // one of them has, so replays prove nothing
	types    atomic.Uint32 // how many of them have
}

// markNondeterministic records that the Apply of t is nondeterministic, and reports whether that
// was unknown until now.
func (k *kind) markNondeterministic(t *eventType) bool {
	t.again.end()
	k.determinism.unsteady.Store(true)
	if t.again.unsteady.Swap(true) {
		return false
	}
	k.determinism.types.Add(1)
	return true
}

// nondeterministicEvents returns the events whose Apply this process has found to be
// nondeterministic.
func (k *kind) nondeterministicEvents() (names []string) {
	for name, t := range k.types {
		if t.again.unsteady.Load() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// storeOutcome adds a snapshot of the state after the draft's latest record, a nondeterministic
// event, so that the event never has to be replayed. It never rejects the write: if the state
// cannot be stored, the event is stored without it. before is the result of stateBefore.
func (d *draft) storeOutcome(before []byte) {
	k := d.m.kind
	if k.undecodable(d.value()) != nil {
		return
	}
	d.m.checkSkipped() // Later replays start from the encoding.
	enc, err := k.encode(d.value())
	if err != nil || len(enc) > d.db.opt.MaxState {
		return
	}
	d.setEncoded(enc)
	if !k.strategy.keepsEvents() { // SnapshotOnly stores it anyway.
		return
	}
	if !d.makeRoomForOutcome(len(enc)) {
		return
	}
	d.ensureBase()
	d.snaps.outcome = &record.Outcome{Events: k.nondeterministicEvents()}
	defer func() { d.snaps.outcome = nil }()
	if before != nil {
		d.snaps.outcome.Before, _ = sumState(k, before) // The digest is optional.
	}
	if err := d.snapshot(record.TagNondeterministic, tagsFor(record.TagNondeterministic)); err != nil {
		d.db.log.Warn("cannot take a snapshot after a nondeterministic event: only the event is stored, so a replay may produce a different state", "kind", k.name, "id", d.m.id, "error", err)
	}
}

// storedOutcome returns the Outcome of the stored snapshot at the draft's seq, for a snapshot that
// replaces it for the given reason. It returns nil if that snapshot is missing or corrupt.
func (d *draft) storedOutcome(ctx context.Context, reason string) (*record.Outcome, error) {
	if err := d.m.awaitQueued(ctx); err != nil {
		return nil, err
	}
	old, err := d.db.logOf(d.m.kind, d.m.id).Snapshot(ctx, d.seq)
	if errors.Is(err, ErrUnavailable) {
		return nil, err
	}
	if old == nil { // A corrupt one must be replaceable.
		return nil, nil
	}
	if reason == reasonRebuilt { // The earlier state may have changed too.
		old.Outcome.Before = record.StateSum{}
	}
	return &old.Outcome, nil
}

// outcome returns the Outcome of a snapshot with the given tags that the draft is adding.
func (d *draft) outcome(tags []string) record.Outcome {
	switch {
	case d.snaps.outcome != nil:
		return *d.snaps.outcome
	case d.m.dependsOn == record.TagNondeterministic && isOutcome(tags): // See machine.rescue.
		return record.Outcome{Events: d.m.kind.nondeterministicEvents()}
	}
	return record.Outcome{}
}

// makeRoomForOutcome reports whether the write has room for the snapshot after a nondeterministic
// event, whose state has size bytes. If the write is getting too large, it first removes the
// previous snapshot from the write. Each snapshot then replaces the one before it, so that at least
// the final state is stored.
func (d *draft) makeRoomForOutcome(size int) bool {
	limits := d.db.eng.Limits()
	most := int64(maxOutcomeBytes)
	if limits.MaxStep > 0 {
		most = min(most, int64(limits.MaxStep)/2)
	}
	fits := func(bytes int64) bool {
		items := len(d.made.events) + len(d.snaps.made)
		itemsFit := limits.MaxItems == 0 || items+2 < limits.MaxItems
		bytesFit := d.made.size+int64(size) <= bytes
		return itemsFit && bytesFit
	}
	n := len(d.snaps.made)
	hasPrevious := n > 0 && d.snaps.made[n-1].Seq > d.m.seq // after one of the draft's own records
	tooMany := limits.MaxItems > 0 && n > limits.MaxItems/8
	if hasPrevious && (tooMany || !fits(most)) {
		last := d.snaps.made[n-1]
		d.snaps.made = d.snaps.made[:n-1]
		d.made.size -= int64(len(last.Bytes))
		d.h.Snapshot = d.m.h.Snapshot
		if d.m.snaps != nil {
			d.m.snaps = d.m.snaps.Without(last.Seq)
		}
	}
	if limits.MaxStep > 0 {
		return fits(int64(limits.MaxStep) / 4 * 3)
	}
	return fits(1 << 62)
}

// rescue protects a cached machine after an event type has been found to be nondeterministic. The
// machine may already have applied such events without storing the states after them. rescue
// encodes the live state, so that a rejected write does not replay those events, and makes the next
// write store a snapshot.
func (m *machine) rescue() {
	k := m.kind
	known := uint8(k.determinism.types.Load())
	if m.rescued == known || m.live == nil {
		return
	}
	m.rescued = known
	if !m.written || m.seq == m.h.Snapshot || k.undecodable(k.value(m.live)) != nil {
		return
	}
	if enc := encodeOrNil(k, m.live); enc != nil {
		m.encoded = encodedState{state: enc, seq: m.seq}
		m.dependsOn = record.TagNondeterministic
	}
}

// tagsFor returns the tags for a snapshot that a write stores for the given reason. Only the
// snapshot after a nondeterministic event gets a tag, which keeps it from being pruned.
func tagsFor(reason string) []string {
	if reason == record.TagNondeterministic {
		return []string{reason}
	}
	return nil
}

// isOutcome reports whether a snapshot with these tags holds the state after a nondeterministic
// event, which a replay cannot reproduce.
func isOutcome(tags []string) bool { return slices.Contains(tags, record.TagNondeterministic) }

// outcomes finds the snapshots that were stored after a machine's nondeterministic events. A replay
// that passes such an event uses the snapshot instead of applying the event again.
type outcomes struct {
	log    storedLog
	seqs   []uint64
	listed uint64 // the seq of the machine when seqs was read
}

// apply is like r.apply, but if record seq is a nondeterministic event with a stored snapshot, it
// takes the state from that snapshot.
func (o *outcomes) apply(ctx context.Context, r *replay, seq uint64, env *record.Envelope) error {
	if seq > o.listed {
		o.seqs = o.seqs[:0]
		head, err := o.log.Walk(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
			if e.Err == nil && isOutcome(e.Snapshot.Tags) {
				o.seqs = append(o.seqs, e.Seq)
			}
			return nil
		})
		if err != nil {
			return wrapEngineError(r.kind, r.id, err)
		}
		o.listed = max(seq, head.Seq)
	}
	if _, found := slices.BinarySearch(o.seqs, seq); found {
		s, err := o.log.Snapshot(ctx, seq)
		if err != nil {
			return wrapEngineError(r.kind, r.id, err)
		}
		if s != nil {
			return r.start(s)
		}
	}
	return r.apply(seq, env)
}

// findNondeterministic looks for the event that makes the replays of a machine differ, by applying
// each record twice to the same state. d and next are as in encodeProven.
func findNondeterministic(db *DB, m *machine, d *draft, next *record.Envelope) {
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
			if err := r.begin(seq, state); err != nil {
				return
			}
			if err := r.applyTail(1, func(int) []byte { return b }); err != nil {
				return
			}
			after[i] = encodeOrNil(k, r.st)
		}
		state = after[0]
		seq++
		if r.typ != nil && changed(k, after[0], after[1]) {
			db.reportNondeterministic(k, &appliedEvent{typ: r.typ, id: m.id, seq: seq, after: after[0]}, after[1], nil)
			return
		}
	}
}

// Events are replayed after a restart and to read a past point, and a replay must produce the same
// state. It does not if Apply reads a clock or a random source, or depends on map iteration order.
// To detect this, the first events of each type are applied a second time, to a copy of the state,
// and the results are compared.
//
// Some applications have an Apply with side effects, such as counting, logging or sending. A replay
// repeats those, and so does a second run. If the application has never had to replay an event, the
// second run is the first time that its side effects are repeated. To limit the harm:
//
//   - Second runs are few (sampling.SecondRuns). There are none for a rejected event. Under
//     SnapshotOnly, only events that stay in memory get one, since no others are replayed.
//   - The caller waits for them, so that Apply never runs concurrently in an application with one
//     goroutine.
//   - The caller stops waiting after secondRunWait, and that type gets no more second runs. A
//     blocked run holds a copy of the state, but no lock.
//   - Whatever the result, the event is stored as the first run left it; see storeOutcome.
//
// Comparing only the replays that happen anyway would avoid all of this, but the first one may come
// weeks later, when games are already wrong. Those replays are compared too, by Verify and when a
// machine is loaded (see DB.diverged).
const (
	laterRunDelay     = 1100 * time.Millisecond // delay before one more run, which catches clocks that count seconds
	secondRunWait     = 100 * time.Millisecond
	maxKeptEventBytes = 32 << 10 // bytes that may be kept for the later run
)

// secondRuns tracks the second runs of one event type. A second run applies an event again, to a
// copy of the state, to test whether Apply is deterministic.
type secondRuns struct {
	tried sampling.Counter             // events for which a second run was prepared
	made  atomic.Int32                 // runs
	kept  atomic.Pointer[appliedEvent] // for the later run

	unsteady atomic.Bool // Apply is known not to be deterministic
}

// pending reports whether stateBefore or runAgain may have work for the next event.
func (r *secondRuns) pending() bool {
	return r.made.Load() < sampling.SecondRuns || r.kept.Load() != nil || r.unsteady.Load()
}

// end disables further second runs of the type.
func (r *secondRuns) end() {
	r.made.Store(sampling.SecondRuns)
	r.kept.Store(nil)
}

// appliedEvent holds an event that has been applied once, with the states before and after it, so
// that a second run can be compared with the first.
type appliedEvent struct {
	typ           *eventType
	id            string
	seq           uint64
	record        []byte
	before, after []byte // encoded states
	at            time.Time
}

// stateBefore returns the encoded state before the event that is about to be applied, if it is
// needed: for a second run, which tests that Apply is deterministic, or for the outcome of an Apply
// that is known not to be. Otherwise it returns nil.
func (d *draft) stateBefore(t *eventType) []byte {
	k := d.m.kind
	if t.again.unsteady.Load() {
		if !k.strategy.keepsEvents() {
			return nil
		}
	} else if !d.sampleSecondRun(t) {
		return nil
	}
	if !k.roundTrips(d.value()) { // A second run would start from a different state.
		return nil
	}
	return encodeOrNil(k, d.m.live)
}

// sampleSecondRun reports whether the next event of type t is to get a second run, and if so counts
// the attempt.
func (d *draft) sampleSecondRun(t *eventType) bool {
	if t.again.made.Load() >= sampling.SecondRuns {
		return false
	}
	mayBeReplayed := d.m.kind.strategy.keepsEvents() || d.state.unsaved
	tooLarge := len(d.m.encoded.state) > sampling.MaxSecondRun
	if !mayBeReplayed || tooLarge {
		return false
	}
	return sampling.SecondRunAttempts.First(&t.again.tried)
}

// runAgain tests that Apply is deterministic, by applying the draft's latest event a second time.
// before is the result of stateBefore; if it is nil, the event gets no second run.
//
// An immediate second run would miss an Apply that reads a clock in seconds. So runAgain keeps the
// first tested event of each type, unless it takes more than maxKeptEventBytes bytes. A later call
// applies that event once more, when laterRunDelay has passed.
func (d *draft) runAgain(t *eventType, before []byte) {
	k := d.m.kind
	r := &t.again
	if kept := r.kept.Load(); kept != nil && time.Since(kept.at) >= laterRunDelay {
		if r.kept.CompareAndSwap(kept, nil) { // Only one write runs it.
			applyAgain(d.db, k, kept)
		}
	}
	if before == nil || r.unsteady.Load() {
		return
	}
	a := &appliedEvent{
		typ:    t,
		id:     d.m.id,
		seq:    d.seq,
		record: bytes.Clone(d.made.records[len(d.made.records)-1]),
		before: before,
		after:  encodeOrNil(k, d.m.live),
		at:     time.Now(),
	}
	first := r.made.Add(1) == 1
	same := applyAgain(d.db, k, a)
	small := len(a.before)+len(a.after)+len(a.record) <= maxKeptEventBytes
	if first && same && small {
		r.kept.Store(a)
	}
}

// applyAgain applies an event to a copy of its original input state, and reports whether the result
// is the same. If it differs, or the run takes too long, the type gets no more second runs.
func applyAgain(db *DB, k *kind, a *appliedEvent) (same bool) {
	var again []byte
	var fails error // the error from Apply
	ended := async.Call("Apply", func() error {
		return db.callbacks.Run(func() error {
			r := &replay{kind: k, id: a.id}
			err := r.begin(a.seq-1, a.before)
			if err != nil {
				return err
			}
			fails = r.applyTail(1, func(int) []byte { return a.record })
			if fails == nil {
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
	differs := fails != nil
	if !differs && a.after != nil { // a.after is nil if the first result could not be encoded.
		differs = changed(k, a.after, again)
	}
	if !differs {
		return true
	}
	db.reportNondeterministic(k, a, again, fails)
	return false
}

// testKeptEvents runs the events again that runAgain has kept for a delayed run, without waiting
// for laterRunDelay to pass. It then reports whether an Apply of the kind is known to be
// nondeterministic.
func testKeptEvents(db *DB, k *kind) (unsteady bool) {
	for _, t := range k.types {
		if a := t.again.kept.Load(); a != nil {
			applyAgain(db, k, a)
		}
	}
	return k.determinism.unsteady.Load()
}

// reportNondeterministic marks the type of the event in a as nondeterministic, and logs that once.
// It is called after a second run of the event has disagreed with the first. If the second run
// failed, fails is its error. Otherwise the argument again is the encoded state that it produced,
// which differs from a.after.
func (db *DB) reportNondeterministic(k *kind, a *appliedEvent, again []byte, fails error) {
	first := k.markNondeterministic(a.typ)
	if !first || !k.strategy.keepsEvents() { // SnapshotOnly does not ask for determinism.
		return
	}
	l := &db.metrics.mutations
	var field string
	if fails == nil {
		field = changedField(k, a.after, again)
	}
	l.mu.Lock()
	l.again.Count++
	l.again.Kind = k.name
	l.again.Event = a.typ.name
	l.again.Field = field
	l.mu.Unlock()
	if fails != nil {
		db.log.Error(fmt.Sprintf("Apply of %s/%s fails when run a second time, so the full state is stored with each such event: make Apply depend only on the state, the event and its Meta", k.name, a.typ.name),
			"kind", k.name, "id", a.id, "record", a.seq, "error", fails)
		return
	}
	db.log.Error(fmt.Sprintf("Apply of %s/%s produces a different %s when run a second time, so the full state is stored with each such event: use Meta.Time and Meta.Rand instead of clocks and random sources, and iterate over maps in sorted order",
		k.name, a.typ.name, cmp.Or(field, "state")), "kind", k.name, "id", a.id, "record", a.seq)
}
