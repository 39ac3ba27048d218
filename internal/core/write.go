package core

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/queue"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// The first half of every write runs in the caller's goroutine: lock the machine, reserve a queue
// slot, fill a draft, queue its step, and unlock. The second half is in commit.go.
//
// No call waits for a slot while it holds a machine's lock. Only DB.Update waits for a lock while
// it holds a slot or other locks. It lets other writes use its slot while it waits, and releases
// the locks after a second. A stuck callback therefore ties up its machines and at most one slot,
// and the callers that wait for those machines tie up nothing.

// request describes the target, operation and options of a write.
type request struct {
	Address
	op  Op
	opt *savepoint.WriteOptions
}

// Write is the common path of all writes to one machine. fn fills the draft, and rejects the write
// by returning an error. Write returns once the step is queued or rejected.
func (db *DB) Write(
	ctx context.Context, at Address, op Op, opt *savepoint.WriteOptions, fn func(*Draft) error,
) *Ack {
	ack, err := db.DraftAndQueue(ctx, at, op, opt, fn)
	if err != nil {
		db.Metrics.CountRefused(op, err)
		return RefusedAck(err)
	}
	return ack
}

// DraftAndQueue is like Write, but returns a rejection as an error, and does not count it.
func (db *DB) DraftAndQueue(
	ctx context.Context, at Address, op Op, opt *savepoint.WriteOptions, fn func(*Draft) error,
) (result *Ack, failure error) {
	r := request{at, op, opt}
	start := time.Now()
	m, read, err := db.acquireForWrite(ctx, r, start)
	if err != nil {
		return nil, err
	}
	var d *Draft
	var ack *Ack
	var premises []premise
	queued := false
	defer func() { // deferred because a callback may call runtime.Goexit
		if !queued {
			if d != nil {
				d.rollback()
			}
			m.counts.refused.Add(1)
			db.queue.Release()
		}
		db.Release(m)
		// A callback may have kept the draft of another op, in its Machine.
		reusable := r.op == OpAppend || r.op == OpGo
		if d != nil && reusable {
			d.free()
		} else if d != nil {
			d.freeBuffers()
		}
		if err := db.awaitPremises(ctx, premises); err != nil {
			result = RefusedAck(fmt.Errorf("%s %s %q: %w", r.op.phrase(), r.Kind.Name, r.ID, err))
			failure = nil
		}
	}()
	err = db.Callbacks.Run(func() (err error) {
		d = NewDraft(db, m, r.opt, read)
		if err := d.fill(r.op, fn); err != nil {
			return err
		}
		ack, err = d.queue(ctx, r.op, start)
		return err
	})
	if err == nil {
		queued = true
		return ack, nil
	}
	// After ErrUnavailable, the call may have used up its timeout.
	decided := !errors.Is(err, savepoint.ErrUnavailable)
	if decided && !m.compared {
		if err := db.recheck(ctx, m); err != nil {
			return undecidedAck(d.errorf(r.op.phrase(), err)), nil
		}
	}
	mayWait := r.op != OpGo && r.op != opGoUpdate && r.op != OpFlush
	if decided && mayWait {
		premises = db.premisesOf(m)
	}
	db.reportRefused(m, r.op, start, err)
	return nil, d.errorf(r.op.phrase(), err)
}

// acquireForWrite returns the request's machine, loaded and locked, and reserves a queue slot. The
// caller passes the current time as now, and usually gets it back, so that one clock reading serves
// the entire write. If acquireForWrite had to wait or to load the machine, it returns a later time
// or the zero time instead.
func (db *DB) acquireForWrite(ctx context.Context, r request, now time.Time) (*Machine, time.Time, error) {
	who := callback.Call
	// A flush is an internal write, which Close makes after the database is closed to other
	// callers.
	if r.op == OpFlush {
		who = callback.Library
	} else if db.Closed.Load() {
		return nil, now, savepoint.ErrClosed
	}
	if err := db.Writable(); err != nil {
		return nil, now, err
	}
	for {
		if db.Owner != nil && r.opt.NoWait {
			if err := db.Owner.Held(); err != nil {
				return nil, now, stoppedIfLost(err)
			}
		}
		var err error
		m := db.acquireLive(r.Address, now)
		if m == nil {
			if err = CheckID(r.ID); err == nil {
				m, err = db.Acquire(ctx, r.Address, who)
			}
			now = time.Time{}
		}
		if err != nil {
			return nil, now, err
		}
		if err = db.reserve(ctx); err == nil {
			return m, now, nil
		}
		db.Release(m)
		if r.opt.NoWait || !errors.Is(err, savepoint.ErrBusy) {
			return nil, now, err
		}
		if err := db.awaitSlot(ctx); err != nil {
			return nil, now, err
		}
		now = time.Now()
	}
}

// Writable returns the reason why nothing can be written, or nil.
func (db *DB) Writable() error {
	if err := db.Callbacks.CheckAlone(); err != nil {
		return err
	}
	if db.Options.ReadOnly {
		return fmt.Errorf("%w: %s was opened with Options.ReadOnly", savepoint.ErrReadOnly, db.Path)
	}
	if why := db.committer.stopped.Load(); why != nil {
		if errors.Is(*why, savepoint.ErrInDoubt) { // that was another write
			return fmt.Errorf("%w: %v", savepoint.ErrStopped, *why)
		}
		return fmt.Errorf("%w: %w", savepoint.ErrStopped, *why)
	}
	return nil
}

// reserve reserves a queue slot without waiting. It returns ErrBusy if the queue is full.
func (db *DB) reserve(ctx context.Context) error {
	err := db.queue.Reserve(ctx)
	if errors.Is(err, queue.ErrFull) {
		n, bytes := db.queue.Len()
		return fmt.Errorf("%w: the write queue is full: %s with %d bytes %s queued",
			savepoint.ErrBusy, plural.Count(n, "write"), bytes, plural.Pick(n, "is", "are"))
	}
	return queueError(err)
}

// awaitSlot waits until the queue has a free slot. Another goroutine may take it first.
func (db *DB) awaitSlot(ctx context.Context) error {
	start := db.Timeout.Now()
	err := db.Timeout.limit(ctx, func(ctx context.Context) error {
		return db.Callbacks.Await(ctx, db.queue.Await)
	})
	if err == nil {
		err = db.Timeout.since(start)
	}
	return queueError(err)
}

// queueError converts an error from the queue to one of the library's errors.
func queueError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, queue.ErrClosed):
		return savepoint.ErrClosed
	}
	return fmt.Errorf("wait for a queue slot: %w", err)
}

// fill calls Draft.begin, and then calls fn to fill the draft. It skips fn if the write repeats an
// earlier idempotency key or a condition such as IfSeq fails.
//
// Append, Go and Save are exceptions, because begin needs a hash of their content. For them, fill
// calls only fn, which must call begin itself.
func (d *Draft) fill(op Op, fn func(*Draft) error) error {
	d.state.unsaved = op == OpGo || op == opGoUpdate
	hashesContent := op == OpAppend || op == OpGo || op == opSave
	if !hashesContent {
		var sum uint64
		if op == opDelete {
			sum = DeletionSum
		}
		if done, err := d.begin(sum); done || err != nil {
			return err
		}
	}
	return fn(d)
}

// refusal converts the error of a game rule into a *RefusedError for the draft's machine; see
// [savepoint.Refusal]. event is the name of the rejected record. For a Save, the error has no event
// name.
func (d *Draft) refusal(event string, why, err error) error {
	if event == record.Replaced {
		event = ""
	}
	return savepoint.Refusal(d.Machine.Kind.Name, d.Machine.ID, event, why, err)
}

// begin checks whether the write repeats an earlier one with the same idempotency key, and then
// checks its conditions, such as IfSeq. sum is the hash of the write's content. done reports that
// the write is a repeat; the draft then holds the earlier write's Ack.
func (d *Draft) begin(sum uint64) (done bool, err error) {
	d.key.sum = sum
	d.key.actor = d.Options.Actor
	d.key.earlier, done, err = d.Machine.findKey(d.Options.Key, d.Options.Actor, sum)
	if done || err != nil {
		return done, err
	}
	return false, d.Machine.checkConditions(&d.Options.Conditions)
}

// checkConditions returns an error if m does not satisfy MustExist or IfSeq.
func (m *Machine) checkConditions(c *savepoint.Conditions) error {
	if c.MustExist && !m.Exists() {
		return NotFoundError(m)
	}
	if !c.HasIfSeq {
		return nil
	}
	absentAsExpected := c.IfSeq == 0 && !m.Exists()
	if c.IfSeq == m.Seq || absentAsExpected {
		return nil
	}
	return &savepoint.ConflictError{Kind: m.Kind.Name, ID: m.ID, Want: c.IfSeq, Have: m.Seq}
}

// queue queues the step of a filled draft and returns the write's Ack. It consumes the reserved
// queue slot unless it returns an error. If the draft changes nothing, the Ack resolves once the
// state that the caller has seen is durable.
func (d *Draft) queue(ctx context.Context, op Op, start time.Time) (*Ack, error) {
	d.reclaimFromCallback()
	if err := d.auditResult(); err != nil {
		return nil, err
	}
	db := d.DB
	m := d.Machine
	async := op == OpGo || op == opGoUpdate
	repeatsLoadedKey := d.key.earlier != nil && d.key.earlier.of == nil
	if repeatsLoadedKey && db.unconfirmed(m) {
		return db.confirm(ctx, m, d.key.earlier), nil
	}
	if d.Empty() && m.unsaved != nil && !async {
		// What the caller has seen must be durable on return.
		if err := d.Snapshot(record.SnapshotInterval, nil); err != nil {
			return nil, err
		}
	}
	empty := d.Empty()
	if empty && !d.needsEngineCheck(op) {
		ack := d.key.earlier
		if ack == nil {
			ack = m.awaited().follow(m.publicHead())
			mayBeRetryWithoutKey := d.byKeep || op == opSave || op == opDelete
			if mayBeRetryWithoutKey && m.idle() && db.unconfirmed(m) {
				return db.confirm(ctx, m, ack), nil
			}
		}
		db.queue.Release()
		return ack, nil
	}
	ack := NewAck(op, start)
	mayStayInMemory := async && !empty && m.Kind.Strategy == savepoint.SnapshotOnly
	if mayStayInMemory && !d.mustStoreNow() {
		d.publishUnsaved(ack)
		db.queue.Release()
		return ack, nil
	}
	w := &d.made.step.oneWrite[0]
	if err := d.complete(ctx, w); err != nil {
		return nil, err
	}
	if err := db.Fits(w, d.made.size); err != nil {
		return nil, err
	}
	migrated := d.first
	d.publish(ack)
	if d.key.earlier == nil && !empty {
		db.addWriteReport(ack, m, withFirst(migrated, d.made.events))
	}
	m.setQueued(w, ack)
	ack.head = PublicHead(m.Kind, m.ID, m.Seq, &m.Head)
	ack.kind = m.Kind
	ack.digest = digestAfter(w, &m.Head)
	s := d.takeStep()
	s.setWrite(ack, m)
	s.acks = m.takeUnsaved()
	d.addMigrationTo(s)
	db.push(s, d.made.size)
	if d.key.earlier != nil { // the step only makes the earlier write durable
		return d.key.earlier, nil
	}
	return ack, nil
}

// mustStoreNow reports whether a write by Go or GoUpdate under SnapshotOnly has to be queued,
// instead of staying in memory.
func (d *Draft) mustStoreNow() bool {
	hasBecause := d.snaps.because != "" // Only a snapshot can store it.
	migratesOrRollsBack := d.first != nil || d.back != nil
	return hasBecause || migratesOrRollsBack || d.flushDue() || d.DB.Closed.Load()
}

// publishUnsaved accepts the draft as an unsaved write, which stays in memory. ack resolves once a
// later step has stored the state.
func (d *Draft) publishUnsaved(ack *Ack) {
	db := d.DB
	m := d.Machine
	d.askTimer()
	d.publish(ack)
	db.addWriteReport(ack, m, d.made.events)
	ack.head = m.publicHead()
	ack.kind = m.Kind
	ack.digest = m.Head.Digest
	ack.unsaved = db.Callbacks
	m.addUnsaved(ack)
	db.saveLater(m)
	db.wakeViews(m)
}

// wakeViews wakes the views that watch a locked machine. It is called after a write that stays in
// memory under SnapshotOnly, because the committer does not see such a write. When a view then
// reads the machine, the write is stored, as it is by Load.
func (db *DB) wakeViews(m *Machine) {
	if m.Kind.viewed.Load() > 0 {
		db.Notifier.Wake(m.Key)
	}
}

// needsEngineCheck reports whether an empty draft must be written anyway, so that the engine checks
// that the caller has seen the latest state. Unsaved writes get that check when they are stored.
func (d *Draft) needsEngineCheck(op Op) bool {
	m := d.Machine
	mayBeStale := !m.compared && m.Seq > 0
	if !mayBeStale || m.unsaved != nil {
		return false
	}
	repeat := d.key.earlier != nil
	maintenance := op == OpFlush || op == OpMigrate
	return !repeat && !maintenance
}

// complete adds what every write needs, including any snapshot that the policy calls for and the
// pruning of older ones. It then fills in w, which must be zero, with the engine's write.
func (d *Draft) complete(ctx context.Context, w *engine.Write) error {
	m := d.Machine
	k := m.Kind
	if k.Erasable {
		if err := d.DB.Shredding.MakeKey(ctx, m.Key, m.Seq == 0); err != nil {
			return err
		}
	}
	d.ensureBase()
	back := false
	if d.back != nil {
		var err error
		if back, err = d.back.Admit(d, d.wentBack); err != nil {
			return err
		}
	}
	// The snapshot is superseded if GoBack stores the state.
	superseded := back && !d.Head.Deleted && k.Strategy == savepoint.SnapshotOnly
	reason, due := d.snapshotDue()
	if due && !superseded && d.acceptsDueSnapshot() {
		if err := d.Snapshot(reason, tagsFor(reason)); err != nil {
			return err
		}
	}
	if back {
		if err := d.back.GoBack(ctx, d); err != nil {
			return err
		}
	} else if d.ends() {
		if err := d.storeResult(); err != nil {
			return err
		}
	}
	if (d.snaps.current || d.snaps.outgoing) && k.policy.Prunes() {
		if err := d.prune(ctx); err != nil {
			return err
		}
	}
	if !d.Empty() { // Otherwise the write only checks that the machine is unchanged.
		if len(m.damaged) > 0 {
			d.repairSnapshots(ctx)
		}
		d.sumLive()
		d.Head.Labels = nil
		d.Head.Derived = nil
		for _, derive := range k.derive {
			if err := derive(d); err != nil {
				return err
			}
		}
		if d.Head.HandedBack {
			d.Head.Labels = nil // They may be the reason for the rollback. List computes them.
		}
	}
	d.engineWrite(w)
	return nil
}

// acceptsDueSnapshot reports whether a snapshot that the policy calls for should be added: the
// draft has none at its seq yet, the state has changed, and it may be stored.
func (d *Draft) acceptsDueSnapshot() bool {
	m := d.Machine
	stateChanged := d.Seq > m.Seq || m.unsaved != nil
	if d.snaps.current || !stateChanged || !d.CanSnapshot() {
		return false
	}
	if d.snaps.optional {
		return m.CheckSkipped()
	}
	return true
}

// ends reports whether the draft adds records that finish or delete its machine.
func (d *Draft) ends() bool {
	m := d.Machine
	moved := d.Head.Phase != m.Head.Phase || d.Head.Deleted || m.Seq == 0
	if !moved && len(d.made.events) > 1 { // The records may leave the phase and return to it.
		moved = d.changesPhase()
	}
	return moved && d.Seq > m.Seq && m.Kind.Ended(&d.Head)
}

// completeInTx is like complete, for a draft that is part of a DB.Update. The draft may be empty,
// if the Update has only read a state that is not durable yet. Its write then changes nothing, but
// makes the entire step fail if that state is not stored.
func (d *Draft) completeInTx(ctx context.Context) (w engine.Write, err error) {
	if err := d.auditResult(); err != nil {
		return w, err
	}
	if d.Empty() && d.Machine.unsaved != nil {
		if err := d.Snapshot(record.SnapshotInterval, nil); err != nil {
			return w, err
		}
	}
	err = d.complete(ctx, &w)
	return w, err
}

// engineWrite fills in w, which must be zero, from the draft's contents so far.
func (d *Draft) engineWrite(w *engine.Write) {
	m := d.Machine
	k := m.Kind
	head := d.appendScratch(func(dst []byte) []byte { return d.Head.Append(dst, m.Key) })
	w.Machine = m.Key
	w.Memo = &m.memo
	w.Kind = k.Number
	w.Schema = d.Head.Version
	w.Expect = m.queued
	w.Was = m.token.Token
	w.Seq = d.Seq
	w.Snapshots = d.snaps.made
	w.Drop = d.snaps.drop
	w.Head = head
	w.Phase = d.Head.Phase
	w.Deleted = d.Head.Deleted
	if d.first != nil {
		w.Expect, w.Was = d.first.Seq, d.first.Token
	}
	w.Token = m.token.After(d.Head.Digest)
	if w.Seq == w.Expect {
		w.Token = m.token.InPlace(d.Head.Digest)
	}
	if savepoint.KeepsEvents(k.Strategy) {
		w.Events = d.made.events
	}
}

// Fits returns an error if a step exceeds the engine's limits. size is the step's size in bytes,
// excluding w's head, and before lists the writes that precede w in the step.
func (db *DB) Fits(w *engine.Write, size int64, before ...engine.Write) error {
	limits := db.Engine.Limits()
	size += int64(len(w.Head))
	if limits.MaxStep > 0 && size > int64(limits.MaxStep) {
		err := fmt.Errorf("%w: the write has %d bytes, but the engine's limit is %d",
			savepoint.ErrTooLarge, size, limits.MaxStep)
		if hasRecordedEvent(*w) || slices.ContainsFunc(before, hasRecordedEvent) {
			return explainTooLarge(err)
		}
		return err
	}
	if limits.MaxItems == 0 {
		return nil
	}
	items := w.Items()
	for i := range before {
		items += before[i].Items()
	}
	if items > limits.MaxItems {
		return fmt.Errorf("%w: the write has %d events, snapshots and heads, but the engine's limit is %d",
			savepoint.ErrTooLarge, items, limits.MaxItems)
	}
	return nil
}

// publish makes the draft's result the machine's latest state. ack is the write's Ack, which is
// kept for a later write with the same key.
func (d *Draft) publish(ack *Ack) {
	m := d.Machine
	rest := d.made.records // the records between the encoded state and the latest one
	switch {
	case d.snaps.encoded != nil:
		rest = nil
		m.encoded.reset(d.snaps.encoded, d.Seq)
	case d.state.encodedUpTo > 0:
		rest = rest[d.state.encodedUpTo:]
		m.encoded.reset(d.state.encoded, d.Seq-uint64(len(rest)))
	}
	addsRecords := d.Seq > m.Seq
	if d.Options.Key != "" && addsRecords {
		m.Keys = appendKey(m.Keys, d.newKey(ack))
		shareAcks(m.Keys)
	} else if d.key.ends {
		extendKey(m.Keys, d.Seq)
	}
	m.written = m.written || addsRecords
	if m.Kind.Patched != nil && !d.byKeep && addsRecords {
		updateOrRecover := ack != nil && (ack.op == OpUpdate || ack.op == OpRecover)
		repair := updateOrRecover && !d.Head.Deleted
		m.Kind.TellKeepChanged(m.ID, repair)
	}
	m.justEnded = m.justEnded || d.ends()
	m.Seq = d.Seq
	m.Head = d.Head
	m.Newer = d.Newer
	m.replaceRecorded(d.recorded, d.exclusive)
	d.noteTimer()
	if d.snaps.current {
		m.dependsOn = ""
	}
	mayChangeSnapshots := d.first != nil || len(d.snaps.made)+len(d.snaps.drop) > 0
	if m.snaps == nil && mayChangeSnapshots {
		m.unindexed = true
	}
	m.grown += d.made.size
	for _, b := range rest {
		m.encoded.tail.add(b)
	}
}

// addMigrationTo makes the step s store the draft's migration of its machine (d.first), if there
// is one, before the step's other writes.
func (d *Draft) addMigrationTo(s *step) {
	if d.first != nil {
		s.first = append(s.first, *d.first)
	}
}

// push queues a step of size bytes in a reserved slot. Its machines must be locked.
func (db *DB) push(s *step, size int64) {
	for _, p := range s.parts {
		p.machine.pending.Add(1)
	}
	ack := s.ack // The committer owns s once it is queued.
	ack.group = db.queue.Push(s, size+256)
}

// pushWrite queues a step that is one write to a locked machine.
func (db *DB) pushWrite(ack *Ack, m *Machine, w engine.Write, size int64) {
	s := stepPool.Get().(*step)
	s.oneWrite[0] = w
	s.setWrite(ack, m)
	db.push(s, size)
}

// rollback returns the machine to its state before the draft. If the draft has changed the live
// state, rollback drops it, and it is rebuilt from its encoded form at the machine's next use.
func (d *Draft) rollback() {
	if d.state.touched {
		d.Machine.Live = nil
	} else if d.state.lent {
		d.revertMutations()
	}
	d.Machine.snaps = d.snaps.before
}
