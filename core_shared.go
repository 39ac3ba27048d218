package savepoint

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/outdated"
)

// With Options.Shared, the engine checks each write against the stored head. The code below does
// the same for results that write nothing, such as refusals and repeats. It leaves their machines
// untouched, because a new token would make the writes of other processes conflict.

// recheck returns an error unless the state of a locked machine is still the latest stored one.
// It first waits for the machine's queued writes. The error is a racedError if another process has
// written to the machine.
func (db *DB) recheck(ctx context.Context, m *machine) error {
	if err := m.awaitQueued(ctx); err != nil {
		return err
	}
	if m.failed.Load() && !m.raced.Load() {
		return errEarlierFailed
	}
	start := time.Now()
	head, err := db.logAt(m.key).Head(ctx)
	if err != nil && !errors.Is(err, engine.ErrDamaged) {
		db.timeout.readEnded(ctx, start, err)
		return err
	}
	headUnchanged := err == nil && head.Seq == m.queued && head.Token == m.token.Token
	if headUnchanged && !m.failed.Load() {
		return nil
	}
	conflict := &ConflictError{Kind: m.kind.name, ID: m.id, Want: m.queued, Have: head.Seq, Other: head.Seq == m.queued}
	hadUnsaved := db.failUnsaved(m, conflict) // They can never be stored.
	if hadUnsaved {
		m.failed.Store(true)
	}
	return racedError{conflict}
}

// recheckAll is like recheck for machines that were read in the given order. If it returns nil, the
// database held all of their states at one time.
func (db *DB) recheckAll(ctx context.Context, machines []*machine) error {
	if !db.opt.Shared {
		return nil
	}
	for i, m := range machines {
		if i == len(machines)-1 && m.compared {
			break
		}
		if err := db.recheck(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// undecidedAck returns the Ack of a call whose result could not be confirmed. After a racedError,
// waitForWrite makes the call again.
func undecidedAck(err error) *Ack {
	raced, again := errors.AsType[racedError](err)
	if again {
		err = raced.error
	}
	ack := refused(err)
	ack.again = again
	return ack
}

// absenceCheck returns a write that changes nothing, and makes its step conflict if the machine
// with the given key exists.
func absenceCheck(key string) engine.Write { return engine.Write{Machine: key, Purge: true} }

// sharesEngine reports whether other processes can write. They cannot write to a file, even with
// Options.Shared.
func (db *DB) sharesEngine() bool { return db.opt.Shared && db.opt.Engine != nil }

// unconfirmed reports whether a failover could lose the records from which a locked machine was
// loaded. A database server may show the write of another process before a standby has received it.
func (db *DB) unconfirmed(m *machine) bool {
	return db.sharesEngine() && m.loaded > 0 && !m.confirmed && m.durable.Load() <= m.loaded
}

// confirm returns result once the state of a locked machine is known to be durable, or else a
// failed Ack. It consumes a reserved queue slot.
//
// A commit makes all earlier ones durable, so confirm commits an empty step. It then checks that
// the state is still there, since a failover may have come first.
func (db *DB) confirm(ctx context.Context, m *machine, result *Ack) *Ack {
	ack := newAck(opFlush, time.Now())
	ack.kind = m.kind
	db.push(&step{ack: ack, writes: []engine.Write{absenceCheck(m.kind.keyOf(""))}}, 0) // No ID is empty.
	err := m.kind.timeout.limit(ctx, ack.await)
	if err == nil {
		err = ack.err
	}
	if doubt, ok := errors.AsType[*InDoubtError](err); ok { // The step has no effect either way.
		err = fmt.Errorf("%w: %v", ErrUnavailable, doubt.Cause)
	}
	if err == nil {
		err = db.recheck(ctx, m)
	}
	if err != nil {
		return undecidedAck(fmt.Errorf("confirm that %s %q is durable: %w", m.kind.name, m.id, err))
	}
	m.confirmed = true
	return result
}

// The code below recognizes the data of a newer release that shares the database in a rolling
// deploy.

// markOutdated takes the error of reading a machine's state or record. It adds outdated.Err if a
// server of a newer release can read the data. latest means that the data is the current state.
func (db *DB) markOutdated(ctx context.Context, k *kind, id string, latest bool, why error) error {
	if why == nil || !db.opt.Shared || outdated.Is(why) {
		return why
	}
	var newer bool
	var err error
	var still outdated.Check
	kept := strings.Clone(id)
	_, inMigration := errors.AsType[*MigrationError](why)
	rejectedByApplication := errors.Is(why, ErrProgram) || errors.Is(why, ErrBadEvent)
	switch {
	case errors.Is(why, ErrNewer):
		still = func(ctx context.Context) (bool, error) { return db.hasNewerVersion(ctx, k, kept) }
		newer = latest
		if !newer { // Records of a newer version outlast its rollback.
			newer, err = still(ctx)
		}
	case rejectedByApplication && !inMigration:
		still = func(ctx context.Context) (bool, error) { // Without a new version, there is no rollback.
			head, _, err := db.durableHead(ctx, k, kept)
			return head.Seq > 0 && !head.Deleted, err
		}
		newer, err = db.hasNewerTypes(ctx, k)
	}
	switch {
	case err != nil && !rebuildable(err):
		return err
	case newer:
		return db.outdated.Mark(k.name, kept, why, still)
	}
	return why
}

// hasNewerVersion reports whether a machine's last write is from a newer version of its kind, which
// has not been rolled back.
func (db *DB) hasNewerVersion(ctx context.Context, k *kind, id string) (bool, error) {
	head, _, err := db.durableHead(ctx, k, id)
	if errors.Is(err, ErrNewer) {
		return true, nil
	}
	newer := err == nil && head.Version.Compare(k.version) > 0
	if !newer || !head.Deleted {
		return newer, err
	}
	// A rollback leaves deleted machines as they are.
	counts, err := engine.Versions(ctx, db.eng, k.number, k.packed)
	inUse := slices.ContainsFunc(inOrder(counts), func(v uint64) bool { return v > k.packed })
	if inUse || err != nil {
		return inUse, err
	}
	releases, err := kindnote.ReadReleases(ctx, db.notes, k.stored)
	if err != nil {
		return false, err
	}
	return releases.Rollback == nil && releases.NewerRanAt(k.packed, math.MaxInt64), nil
}

// hasNewerTypes reports whether another process has added types to the kind since this one
// registered it, in a version that this one reads.
func (db *DB) hasNewerTypes(ctx context.Context, k *kind) (bool, error) {
	n, _, err := kindnote.Read(ctx, db.eng, k.stored)
	return slices.ContainsFunc(n.Shapes, func(s kindnote.Shape) bool {
		known := func(own kindnote.Shape) bool { return own.Event == s.Event && own.Text == s.Text }
		readable := func(version uint64) bool {
			_, err := k.path(unpackVersion(version))
			return err == nil
		}
		return !slices.ContainsFunc(k.fields.Stored, known) && slices.ContainsFunc(s.Versions, readable)
	}), err
}

// recordError is markOutdated for an error that the caller gets in place of a record.
func (db *DB) recordError(ctx context.Context, k *kind, id string, err error) error {
	if marked := db.markOutdated(ctx, k, id, false, err); outdated.Is(marked) {
		return outward(marked)
	}
	return err
}
