package savepoint

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// call runs the migration, and returns the results of [Store.Migrate].
func (m *migrator) call(ctx context.Context) (*MigrateReport, error) {
	k := m.kind
	m.rep = &MigrateReport{Kind: k.name, To: m.opt.To, DryRun: m.opt.DryRun}
	k.stale.migrating.Add(1)
	defer k.stale.migrating.Add(-1)
	start := time.Now()
	err := m.run(ctx)
	m.rep.Took = time.Since(start)
	if err != nil {
		err = outwardf("migrate %s: %w", k.name, err)
	}
	return m.rep, err
}

func (db *DB) migrationStatus(ctx context.Context, k *kind) (MigrationStatus, error) {
	st := MigrationStatus{Kind: k.name, Version: k.version}
	if db.closed.Load() {
		return st, ErrClosed
	}
	counts, err := engine.Versions(ctx, db.eng, k.number, k.packed)
	if err != nil {
		return st, outwardf("count the machines of kind %s by version: %w", k.name, err)
	}
	for _, v := range inOrder(counts) {
		vs := VersionStatus{Version: unpackVersion(v), Machines: counts[v]}
		path, err := k.path(vs.Version)
		vs.Err = err
		if len(path) > 0 {
			vs.Back = hasDown(path)
			vs.Path = append(vs.Path, vs.Version)
		}
		for _, h := range path {
			vs.Path = append(vs.Path, h.to)
		}
		st.Versions = append(st.Versions, vs)
	}
	return st, nil
}

// migrateWorkers is the default for MigrateOptions.Workers.
const migrateWorkers = 16

// maxChanges is the maximum number of machines for which a dry run lists changes.
const maxChanges = 100

// migrator holds the state of one Migrate call.
type migrator struct {
	db   *DB
	kind *kind
	opt  MigrateOptions
	rep  *MigrateReport

	releases kindnote.Releases    // as they were when the call began
	previous *repair.PreviousKind // set by the command rollback
	starting bool                 // Register has made the call
	back     *rollback            // the rollback that the call has begun
	before   *rollback            // the one that it has replaced, or nil
	skipped  []string             // see repair.Prepared
	warned   atomic.Bool          // see warnOfExtraField

	mu     sync.Mutex   // guards rep.Lost and passed
	passed []string     // see repair.Prepared
	lossy  atomic.Int64 // in a dry run, the machines that have values which Down drops
}

func (m *migrator) run(ctx context.Context) (err error) {
	if err := m.checkTarget(); err != nil {
		return err
	}
	if m.db.closed.Load() {
		return ErrClosed
	}
	if err := m.db.callbacks.Check(); err != nil { // The worker goroutines cannot detect a callback.
		return err
	}
	if err := m.db.writable(); err != nil && !m.opt.DryRun {
		return err
	}
	if m.releases, err = kindnote.ReadReleases(ctx, m.db.notes, m.kind.stored); err != nil {
		return err
	}
	if !m.opt.DryRun {
		m.kind.suspended.Store(nil)
	}
	switch {
	case m.opt.DryRun:
	case !m.upgrades():
		return m.rollBack(ctx)
	default: // Machines reject writes until this is complete, so ctx must not end it.
		if err := m.cancelRollback(context.WithoutCancel(ctx), m.releases.Rollback); err != nil {
			return err
		}
		if err := m.db.withdrawConsent(ctx, m.kind); err != nil {
			return err
		}
		m.rep.Machines, m.rep.Migrated = m.rep.Reinstated, m.rep.Reinstated
	}
	return m.sweep(ctx)
}

// upgrades reports whether the call migrates to the kind's version, and is not a rollback.
func (m *migrator) upgrades() bool { return m.opt.To == m.kind.version && m.previous == nil }

// sweep migrates all machines that need it.
func (m *migrator) sweep(ctx context.Context) error {
	ids, err := m.machines(ctx)
	if err != nil {
		return err
	}
	return m.migrateAll(ctx, ids)
}

// checkTarget returns an error if the kind's machines cannot be migrated to version To.
func (m *migrator) checkTarget() error {
	to := m.opt.To
	if to == m.kind.version {
		return nil
	}
	if to.Compare(m.kind.version) > 0 {
		return fmt.Errorf("%w: cannot migrate to version %s, because the kind has version %s: deploy the newer release first", ErrNewer, to, m.kind.version)
	}
	if len(m.kind.migrations.hops[to]) == 0 && m.previous == nil {
		return fmt.Errorf("%w: cannot migrate to version %s: choose the current version, or the From version of an entry in Kind.Migrations %v", ErrNoMigration, to, m.kind.migrations.starts)
	}
	_, err := m.kind.path(to)
	return err
}

// machines returns the IDs of the machines that need migrating. It includes those with a corrupt
// head, so that the attempt to migrate them reports the corruption.
func (m *migrator) machines(ctx context.Context) (ids []string, err error) {
	var finished []string // They need migrating only if they would be listed differently.
	for h, err := range heads.Scan(ctx, m.db.eng, m.kind.keyOf(""), "", 0) {
		if err != nil {
			return ids, err
		}
		if h.Err != nil || m.changes(&h.Head) || m.handsBack(ctx, h) {
			ids = append(ids, h.ID)
			if h.Err == nil && m.upgrades() && !m.kind.upcasts(h.Head.Version) {
				finished = append(finished, h.ID)
			}
		}
	}
	same := map[string]bool{}
	err = parallel.Do(ctx, m.workers(), len(finished), func(i int) (bool, error) {
		return m.listedSame(ctx, finished[i]), nil
	}, func(i int, ok bool, _ error) error {
		same[finished[i]] = ok
		return context.Cause(ctx)
	})
	return slices.DeleteFunc(ids, func(id string) bool { return same[id] }), err
}

// listedSame reports whether a machine's head contains the phase and labels that the kind now
// computes. After an error it returns false, so that the attempt to migrate reports the error.
func (m *migrator) listedSame(ctx context.Context, id string) (same bool) {
	k := m.kind
	r, err := m.db.reach(ctx, k, id, Latest())
	if err != nil {
		return false
	}
	err = m.db.callbacks.Run(func() error {
		want, err := m.db.listedAs(k, id, r.seq, &r.latest, &r.st)
		same = want.Problem(k.catalog, &r.latest) == "" && (k.labels == nil || want.Labels != nil)
		return err
	})
	return err == nil && same
}

func (m *migrator) workers() int {
	if m.opt.Workers <= 0 {
		return migrateWorkers
	}
	return m.opt.Workers
}

// changes reports whether Migrate may have to migrate the machine with head h.
func (m *migrator) changes(h *record.Head) bool {
	if m.upgrades() {
		return m.kind.upcasts(h.Version) || m.kind.catalog.TrustsOlder(h)
	}
	return h.Version > m.opt.To.pack() && !(m.opt.Restore && h.Deleted)
}

// migrateAll migrates the machines concurrently and fills in the report.
func (m *migrator) migrateAll(ctx context.Context, ids []string) error {
	rep := m.rep
	rep.Machines = rep.Migrated + len(ids)
	m.skipped = nil
	changes := make([]*MachineChange, len(ids))
	if !m.opt.Restore {
		changes = changes[:min(len(ids), maxChanges)]
	}
	done := 0
	err := parallel.Do(ctx, m.workers(), len(ids), func(i int) (*MachineChange, error) {
		if m.opt.DryRun {
			return m.try(ctx, ids[i])
		}
		return m.migrate(ctx, ids[i])
	}, func(i int, change *MachineChange, err error) error {
		done++
		if i < len(changes) {
			changes[i] = change
		}
		switch {
		case err == nil:
			rep.Migrated++
		case errors.Is(err, ErrNotFound): // It was purged in the meantime.
		case stopsMigration(ctx, err):
			return err
		case m.skips(ctx, ids[i], err):
			m.skipped = append(m.skipped, ids[i])
		default:
			rep.Failed = append(rep.Failed, outward(err))
		}
		return reportProgress(m.opt.Progress, done, len(ids))
	})
	for _, c := range changes {
		if c != nil {
			rep.Changes = append(rep.Changes, *c)
		}
	}
	return err
}

// stopsMigration reports whether the error of one machine would also occur for the others.
func stopsMigration(ctx context.Context, err error) bool {
	return ctx.Err() != nil ||
		errors.Is(err, ErrStopped) ||
		errors.Is(err, ErrClosed) ||
		errors.Is(err, ErrInDoubt) ||
		errors.Is(err, ErrDiskFull) ||
		errors.Is(err, ErrUnavailable)
}

// migrate migrates one machine in its own step. With MigrateOptions.Restore, change describes the
// earlier state to which the machine was returned.
func (m *migrator) migrate(ctx context.Context, id string) (change *MachineChange, err error) {
	if err := m.checkHistory(ctx, id); err != nil {
		return nil, err
	}
	own := newWriteOptions([]WriteOption{OriginSystem})
	ack := m.db.write(ctx, request{m.kind.at(id), opMigrate, own}, func(d *draft) error {
		if d.m.seq == 0 {
			return notFoundError(d.m)
		}
		if !m.changes(&d.h) && (m.previous == nil || d.h.HandedBack) {
			return nil
		}
		if !m.upgrades() {
			var err error
			change, err = m.migrateBack(ctx, d)
			return err
		}
		deleted, from := d.h.Deleted, unpackVersion(d.h.Version)
		err := d.migrateHere(By(m.opt.Actor), Because(m.opt.Reason))
		if err == nil && deleted { // The record with the migrated state has undeleted the machine.
			d.setOptions(m.writeOptions(fmt.Sprintf(record.CauseMigrated, from, m.kind.version)))
			err = d.tombstone(m.kind.packed, nil)
		}
		return err
	})
	_, err = ack.Wait(ctx)
	return change, err
}

// writeOptions returns the options of a record that the migration adds.
func (m *migrator) writeOptions(cause string) *writeOptions {
	return newWriteOptions([]WriteOption{OriginSystem, Cause(cause), By(m.opt.Actor), Because(m.opt.Reason)})
}

// checkHistory upcasts all stored records and snapshots of a machine, and returns an error if a
// migration fails on one of them. Loading the latest state may not need the older data, but reading
// past states, Verify and Rebuild do. checkHistory skips data that is corrupt or whose version has
// no migration path. It does nothing in a rollback.
func (m *migrator) checkHistory(ctx context.Context, id string) error {
	if !m.upgrades() {
		return nil
	}
	log, u := m.db.logOf(m.kind, id), &upcaster{kind: m.kind, id: id}
	return retryRewritten(ctx, func() error {
		_, err := log.Walk(ctx, log.all().DespiteHead(), u.check) // The caller checks the head.
		return log.explain(ctx, logVersion{}, err)
	})
}

// try is the dry run of migrate. It works on a copy.
func (m *migrator) try(ctx context.Context, id string) (c *MachineChange, err error) {
	if _, err := m.db.awaitDurable(ctx, m.kind, id); err != nil {
		return nil, err
	}
	err = retryRewritten(ctx, func() error {
		r, err := m.db.reach(ctx, m.kind, id, Latest()) // upcasts, applies and validates
		if err != nil {
			return err
		}
		c, err = m.tryFrom(ctx, id, r)
		return m.db.logOf(m.kind, id).explain(ctx, r.version(), err)
	})
	return c, err
}

// tryFrom is like try, for a machine whose latest state is r.
func (m *migrator) tryFrom(ctx context.Context, id string, r *rebuiltState) (*MachineChange, error) {
	u := &upcaster{kind: m.kind, id: id}
	if !m.upgrades() {
		return m.tryBack(ctx, u, r)
	}
	if err := m.checkHistory(ctx, id); err != nil {
		return nil, err
	}
	return m.tryUp(ctx, u, r)
}

// tryUp is the dry run of an upgrade. It lists the differences between the machine's latest state
// before and after the migration. The state before is the one that the older version stored or, if
// there is none, the result of Down. If neither is available, tryUp compares only the fields of the
// two versions; see MachineChange.FieldsOnly.
func (m *migrator) tryUp(ctx context.Context, u *upcaster, r *rebuiltState) (*MachineChange, error) {
	k, version := m.kind, r.head.Version
	now, err := k.encode(k.value(r.st))
	if err != nil {
		return nil, err
	}
	stored, err := m.db.storedState(ctx, k, u.id, r.seq)
	if err != nil {
		return nil, err
	}
	c := &MachineChange{ID: u.id, Seq: r.seq, From: unpackVersion(version), To: k.version}
	seq, old := stored.Seq, stored.State
	version = stored.Version
	if len(stored.Records) > 0 || record.IsStateTail(old) {
		down, err := u.downcast(r.seq, c.From, now)
		c.FieldsOnly = err != nil
		if err == nil {
			seq = r.seq
			version = r.head.Version
			old = down
		}
	}
	up, err := u.state(seq, version, old)
	if err != nil {
		return nil, err
	}
	again, err := u.state(seq, version, old)
	if err == nil {
		err = u.checkSame(seq, version, up, again)
	}
	if err != nil {
		return c, err
	}
	if c.FieldsOnly {
		c.Differences, err = u.fieldDifferences(r.head.Version, now)
		return c, err
	}
	c.Differences = differences(old, k.withoutOrigin(now))
	if !r.head.Deleted {
		err = m.validate(u, seq, version, up)
	}
	return c, err
}

// validate returns an error if the kind rejects a state that was upcast from the given version.
func (m *migrator) validate(u *upcaster, seq, version uint64, up []byte) error {
	st, err := m.kind.decode(up)
	if err == nil {
		err = m.kind.valid(m.kind.value(st))
	}
	if err != nil {
		return u.failed(seq, version, "", err)
	}
	return nil
}

// reportProgress calls the caller's Progress function, if any, and converts a panic into an error.
func reportProgress(progress func(done, total int), done, total int) (err error) {
	if progress == nil {
		return nil
	}
	defer guard("Progress", &err)
	progress(done, total)
	return nil
}

func checkMigration(m Migration, d Doc) error {
	if p := m.problem(); p != "" {
		return fmt.Errorf("%s: %s", &m, p)
	}
	if m.Up == nil { // Rename or Drop alone
		return nil
	}
	b, err := codec.Marshal(d)
	if err != nil {
		return fmt.Errorf("%s: encode document: %w", &m, err)
	}
	up, err := twice(&m, b, (*Migration).up)
	if err != nil {
		return fmt.Errorf("%s: up: %w", &m, err)
	}
	if m.Down == nil {
		return nil
	}
	down, err := twice(&m, up, (*Migration).down)
	if err != nil {
		return fmt.Errorf("%s: down: %w", &m, err)
	}
	if how := differences(b, down); len(how) > 0 {
		return fmt.Errorf("%s: Up followed by Down does not restore the document: %s", &m, strings.Join(how, "; "))
	}
	return nil
}

// twice calls Up or Down two times and returns the result, or an error if the two results differ.
func twice(m *Migration, b []byte, way func(*Migration, Doc) (Doc, error)) (out []byte, err error) {
	for range 2 {
		d, err := document(b)
		if err == nil {
			d, err = way(m, d)
		}
		if err != nil {
			return nil, err
		}
		again, err := codec.Marshal(d)
		if err != nil {
			return nil, err
		}
		if out == nil {
			out = again
		} else if how := differences(out, again); len(how) > 0 {
			return nil, fmt.Errorf("the migration is not deterministic: %s", strings.Join(how, "; "))
		}
	}
	return out, nil
}
