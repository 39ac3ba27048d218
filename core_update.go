package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/callback"
)

// updateAcross runs fn as a transaction and queues its step. Each time the transaction backs off,
// it waits until the machine that it could not lock is free, and runs fn again.
func (db *DB) updateAcross(ctx context.Context, fn func(*Tx) error, opts []WriteOption) (*Ack, error) {
	start := time.Now()
	o := newWriteOptions(opts)
	allowed := conditions{noWait: o.noWait, key: o.key}
	if o.conditions != allowed {
		return nil, fmt.Errorf("%w: IfSeq and MustExist apply to one machine: pass them to In", ErrUnsupported)
	}
	tx := &Tx{db: db, ctx: ctx, opt: *o, who: db.callbacks.NewWaiter()}
	for {
		ack, err := tx.run(start, fn)
		if tx.wanted == nil {
			return ack, err
		}
		m, err := db.lockMachine(ctx, tx.wanted.kind.at(tx.wanted.id), callback.Call) // This may wait indefinitely, since no other lock is held.
		if err != nil {
			return nil, err
		}
		db.release(m)
		tx = tx.next()
	}
}

// run calls fn once and queues the step. It returns with no lock held.
func (tx *Tx) run(start time.Time, fn func(*Tx) error) (result *Ack, failure error) {
	var premises []premise
	defer func() { // This runs after the locks and the slot are released.
		if err := tx.db.awaitPremises(tx.ctx, premises); err != nil {
			result, failure = refused(fmt.Errorf("update: %w", err)), nil
		}
	}()
	db := tx.db
	if err := db.reserveAcross(tx.ctx, tx.opt.noWait); err != nil {
		return nil, err
	}
	db.queue.Lend() // fn may wait for a machine, and holding a queue slot during that wait would block writes to others.
	defer db.queue.Reclaim()
	var ack *Ack
	queued := false
	defer func() { // deferred because the callback may call runtime.Goexit
		tx.ended = true
		if ack == nil { // nothing was queued
			db.queue.Release()
		}
		for _, d := range tx.drafts {
			if !queued {
				d.rollback()
			}
		}
		for _, m := range tx.locked {
			tx.who.Drop(&m.lock)
			db.release(m)
		}
	}()
	err := db.callbacks.Run(func() (err error) {
		ack, err = tx.queue(tx.ctx, start, fn)
		return err
	})
	if tx.before != nil {
		repeatsLoadedKey := tx.before.of == nil
		if repeatsLoadedKey && db.unconfirmed(tx.keyed) {
			ack = db.confirm(tx.ctx, tx.keyed, tx.before)
			return ack, nil
		}
		return tx.before, nil
	}
	runsAgain := tx.wanted != nil
	if ack == nil && !runsAgain && !errors.Is(err, ErrUnavailable) { // No step checks what fn has seen.
		if err := db.recheckAll(tx.ctx, tx.locked); err != nil {
			return undecidedAck(fmt.Errorf("update: %w", err)), nil
		}
		premises = db.premisesOf(tx.locked...)
	}
	if err != nil {
		if !runsAgain {
			for _, d := range tx.drafts {
				db.hooks.refused(d.m, opAcross, start, err)
			}
		}
		return nil, err
	}
	queued = true
	if ack == nil {
		return resolvedAck(Head{}), nil
	}
	return ack, nil
}

// reserveAcross reserves a queue slot for a DB.Update.
func (db *DB) reserveAcross(ctx context.Context, noWait bool) error {
	if db.closed.Load() {
		return ErrClosed
	}
	if err := db.writable(); err != nil {
		return err
	}
	for {
		err := db.reserve(ctx)
		if err == nil || noWait || !errors.Is(err, ErrBusy) {
			return err
		}
		if err := db.awaitSlot(ctx); err != nil {
			return err
		}
	}
}

// queue calls fn, combines its writes into one step and queues the step. It returns a nil Ack if
// nothing needs to become durable.
func (tx *Tx) queue(ctx context.Context, start time.Time, fn func(*Tx) error) (*Ack, error) {
	for _, m := range tx.known { // Lock in a fixed order, so that retried Updates do not deadlock.
		_, err := tx.lock(m.kind, m.id)
		backedOff := tx.wanted != nil
		if backedOff {
			return nil, err
		}
		// Any other error is ignored here: fn gets it again if it still uses the machine.
	}
	err := tx.call(fn)
	tx.ended = true
	if err == nil {
		err = tx.failed
	}
	if err != nil {
		return nil, err
	}
	if err := tx.db.correctJoint(tx.drafts); err != nil {
		return nil, err
	}
	s := &step{ack: newAck(opAcross, start)}
	var drafts []*draft // those that take part in the step
	var absent []engine.Write
	var size int64
	usage := stepUsageOf(tx.drafts...)
	for _, d := range tx.drafts {
		d.reclaimFromCallback()
		d.snaps.step = usage
		if tx.omitsFromStep(d) {
			if d.seq == 0 && tx.db.sharesEngine() {
				absent = append(absent, absenceCheck(d.m.key))
			}
			continue
		}
		w, err := d.completeInTx(ctx)
		if err != nil {
			return nil, d.errorf("write to", err)
		}
		size += d.made.size
		if err := tx.db.fits(&w, size, s.writes...); err != nil {
			return nil, err
		}
		s.writes = append(s.writes, w)
		drafts = append(drafts, d)
	}
	if len(drafts) == 0 {
		return nil, nil
	}
	s.writes = append(s.writes, absent...)
	for i, d := range drafts {
		onlyRead := d.empty()
		migrated := d.first
		d.publish(s.ack)
		if !onlyRead {
			tx.db.hooks.addWriteReport(s.ack, d.m, withFirst(migrated, d.made.events))
		}
		d.m.setQueued(&s.writes[i], s.ack)
		d.addMigrationTo(s)
		s.acks = append(s.acks, d.m.takeUnsaved()...)
		s.parts = append(s.parts, part{&d.m.commitState, d.m.seq})
	}
	ack := s.ack // push hands s to the committer.
	first := drafts[0].m
	ack.head = publicHead(first.kind, first.id, first.seq, &first.h)
	ack.kind = first.kind
	ack.digest = digestAfter(&s.writes[0], &first.h)
	tx.db.push(s, size)
	return ack, nil
}

// omitsFromStep reports whether the step needs no write for d, because the callback has only read
// the machine, and found it missing or saw a durable state.
func (tx *Tx) omitsFromStep(d *draft) bool {
	if !d.empty() {
		return false
	}
	if missing := d.seq == 0; missing {
		return true
	}
	// With Shared, another process may change a machine that a transaction over several has only
	// read.
	needsEngineCheck := tx.db.opt.Shared && len(tx.drafts) > 1
	return d.m.idle() && !needsEngineCheck
}

// call calls the transaction's callback, and converts its error or its panic to the Update's error.
func (tx *Tx) call(fn func(*Tx) error) (err error) {
	if fn == nil {
		return errors.New("the callback is nil")
	}
	defer guard("the callback", &err)
	tx.callback = fn
	if err := fn(tx); err != nil {
		return refusalOfCallback(tx.ctx, "", "", err, tx.failed)
	}
	return nil
}

// next returns the Tx with which an Update starts over after it has backed off, that is, released
// all its machines; see "A write" in docs/internals/DESIGN.md.
func (tx *Tx) next() *Tx {
	known := append(tx.known, tx.locked...)
	known = append(known, tx.wanted)
	slices.SortFunc(known, func(a, b *machine) int { return strings.Compare(a.key, b.key) })
	known = slices.CompactFunc(known, func(a, b *machine) bool { return a.key == b.key })
	return &Tx{db: tx.db, ctx: tx.ctx, opt: tx.opt, who: tx.who, known: known}
}

// machine locks a machine for the Tx, unless the Tx already holds it, and returns its draft.
func (tx *Tx) machine(db *DB, k *kind, id string, opts []WriteOption) (*draft, error) {
	if tx.ended {
		return nil, errTxEnded
	}
	if tx.failed != nil {
		return nil, tx.failed
	}
	if tx.db != db {
		return nil, fmt.Errorf("kind %q belongs to another database", k.name)
	}
	if err := checkID(id); err != nil {
		return nil, err
	}
	o := tx.opt
	held := slices.IndexFunc(tx.drafts, func(d *draft) bool { return d.m.kind == k && d.m.id == id })
	if held >= 0 {
		o = *tx.drafts[held].opt
	}
	tags := o.tags
	o.tags = nil
	o.add(opts)
	if held >= 0 {
		o.tags = slices.DeleteFunc(o.tags, func(tag string) bool { return slices.Contains(tags, tag) })
	}
	o.tags = append(slices.Clip(tags), o.tags...)
	if o.key != tx.opt.key {
		return nil, fmt.Errorf("%w: a Key applies to everything that the Update writes: pass it to DB.Update", ErrUnsupported)
	}
	if held >= 0 {
		d := tx.drafts[held]
		d.opt = &o
		return d, d.m.checkConditions(&d.opt.conditions)
	}
	if len(tx.drafts) > 0 && !db.eng.Limits().AtomicAcross {
		return nil, fmt.Errorf("%w: the engine cannot write to several machines atomically", engine.ErrUnsupported)
	}
	m, err := tx.lock(k, id)
	if err != nil {
		return nil, err
	}
	actor := cmp.Or(tx.opt.actor, o.actor)
	ack, found, err := m.findKey(o.key, actor, 0)
	if found && err == nil {
		tx.before = ack
		tx.keyed = m
		err = errTxRepeated
	}
	if err != nil {
		return nil, err
	}
	d := newDraft(db, m, &o, time.Time{})
	d.key.actor = actor
	d.state.callback = tx.callback
	d.joint = k.strategy.keepsEvents() && db.guessJoint()
	tx.drafts = append(tx.drafts, d)
	return d, m.checkConditions(&d.opt.conditions)
}

var (
	errTxEnded    = errors.New("the Tx was used after its callback returned")
	errTxRepeated = errors.New("an Update with this Key has already been committed: return from the callback, and DB.Update returns the earlier result")
)

// lock locks a machine for the Tx, unless the Tx already holds it, and returns the machine. Tx.run
// releases the lock.
func (tx *Tx) lock(k *kind, id string) (*machine, error) {
	for _, m := range tx.locked {
		if m.kind == k && m.id == id {
			return m, nil
		}
	}
	m, err := tx.db.acquire(tx.ctx, k.at(id), tx.who)
	if err != nil {
		if errors.Is(err, callback.ErrGaveWay) {
			tx.wanted = newMachine(k, id)
		}
		return nil, err
	}
	tx.who.Hold(&m.lock)
	tx.locked = append(tx.locked, m)
	return m, nil
}
