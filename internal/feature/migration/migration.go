package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/feed"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Options is converted from the type of the root package, which documents it.
type Options struct {
	To            savepoint.Version
	AcceptLoss    bool
	Restore       bool
	TakeBack      bool
	Workers       int
	Progress      func(done, total int)
	DryRun        bool
	Reason, Actor string
}

// Migrate implements Store.Migrate of the root package. It migrates all machines of k to version
// o.To, which defaults to the kind's version. The report is never nil, even after an error.
func Migrate(ctx context.Context, db *core.DB, k *core.Kind, o Options) (*savepoint.MigrateReport, error) {
	config.OrDefault(&o.To, k.Version)
	return (&Migrator{DB: db, Kind: k, Options: o}).call(ctx)
}

// migrateWorkers is the default for Options.Workers.
const migrateWorkers = 16

// maxChanges is the maximum number of machines for which a dry run lists changes.
const maxChanges = 100

// A Migrator holds the state of one call of [Migrate]. To upgrade a single machine, set the
// exported fields, including Options.To, and call [Migrator.MigrateMachine].
type Migrator struct {
	DB      *core.DB
	Kind    *core.Kind
	Options Options
	rep     *savepoint.MigrateReport

	releases  kindnote.Releases    // as they were when the call began
	previous  *repair.PreviousKind // set by the command rollback
	unchanged bool                 // see repair.Prepared
	starting  bool                 // Register has made the call
	back      *rollback            // the rollback that the call has begun
	before    *rollback            // the one that it has replaced, or nil
	skipped   []string             // see repair.Prepared
	warned    atomic.Bool          // see warnOfExtraField

	mu     sync.Mutex   // guards rep.Lost and passed
	passed []string     // see repair.Prepared
	lossy  atomic.Int64 // in a dry run, the machines that have values which Down drops
}

// call runs the migration, and returns the results of the function [Migrate].
func (m *Migrator) call(ctx context.Context) (*savepoint.MigrateReport, error) {
	k := m.Kind
	m.rep = &savepoint.MigrateReport{Kind: k.Name, To: m.Options.To, DryRun: m.Options.DryRun}
	resume := feed.ExpectStale(k)
	defer resume()
	start := time.Now()
	err := m.run(ctx)
	m.rep.Took = time.Since(start)
	if err != nil {
		err = savepoint.Outwardf("migrate %s: %w", k.Name, err)
	}
	return m.rep, err
}

func (m *Migrator) run(ctx context.Context) (err error) {
	if err := m.checkTarget(); err != nil {
		return err
	}
	if m.DB.Closed.Load() {
		return savepoint.ErrClosed
	}
	if err := m.DB.Callbacks.Check(); err != nil { // The worker goroutines cannot detect a callback.
		return err
	}
	if err := m.DB.Writable(); err != nil && !m.Options.DryRun {
		return err
	}
	if m.releases, err = kindnote.ReadReleases(ctx, m.DB.Notes, m.Kind.StoredName); err != nil {
		return err
	}
	if !m.Options.DryRun {
		core.Attached[kindStart](m.Kind).suspended.Store(nil)
	}
	switch {
	case m.Options.DryRun:
	case !m.upgrades():
		return m.rollBack(ctx)
	default: // Machines reject writes until this is complete, so ctx must not end it.
		if err := m.cancelRollback(context.WithoutCancel(ctx), m.releases.Rollback); err != nil {
			return err
		}
		if err := withdrawConsent(ctx, m.DB, m.Kind); err != nil {
			return err
		}
		m.rep.Machines, m.rep.Migrated = m.rep.Reinstated, m.rep.Reinstated
	}
	return m.sweep(ctx)
}

// upgrades reports whether the call migrates to the kind's version, and is not a rollback.
func (m *Migrator) upgrades() bool { return m.Options.To == m.Kind.Version && m.previous == nil }

// sweep migrates all machines that need it.
func (m *Migrator) sweep(ctx context.Context) error {
	ids, err := m.machines(ctx)
	if err != nil {
		return err
	}
	return m.migrateAll(ctx, ids)
}

// checkTarget returns an error if the kind's machines cannot be migrated to version To.
func (m *Migrator) checkTarget() error {
	to := m.Options.To
	if to == m.Kind.Version {
		return nil
	}
	if to.Compare(m.Kind.Version) > 0 {
		return fmt.Errorf("%w: cannot migrate to version %s, because the kind has version %s: deploy the newer release first",
			savepoint.ErrNewer, to, m.Kind.Version)
	}
	if len(m.Kind.Migrations.Hops[to]) == 0 && m.previous == nil {
		return fmt.Errorf("%w: cannot migrate to version %s: choose the current version, or the From version of an entry in Kind.Migrations %v",
			savepoint.ErrNoMigration, to, m.Kind.Migrations.Starts)
	}
	_, err := m.Kind.MigrationPath(to)
	return err
}

// machines returns the IDs of the machines that need migrating. It includes those with a corrupt
// head, so that the attempt to migrate them reports the corruption.
func (m *Migrator) machines(ctx context.Context) (ids []string, err error) {
	var finished []string // They need migrating only if they would be listed differently.
	for h, err := range heads.Scan(ctx, m.DB.Engine, m.Kind.KeyOf(""), "", 0) {
		if err != nil {
			return ids, err
		}
		if h.Err != nil || m.changes(&h.Head) || m.handsBack(ctx, h) {
			ids = append(ids, h.ID)
			if h.Err == nil && m.upgrades() && !m.Kind.Upcasts(h.Head.Version) {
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
func (m *Migrator) listedSame(ctx context.Context, id string) (same bool) {
	k := m.Kind
	r, err := m.DB.ReadState(ctx, k.At(id).Latest())
	if err != nil {
		return false
	}
	err = m.DB.Callbacks.Run(func() error {
		want, err := feed.ListedAs(m.DB, k, r.Seq, &r.Latest, &r.State)
		same = want.Problem(k.Catalog, &r.Latest) == "" && (k.Labels == nil || want.Labels != nil)
		return err
	})
	return err == nil && same
}

func (m *Migrator) workers() int {
	if m.Options.Workers <= 0 {
		return migrateWorkers
	}
	return m.Options.Workers
}

// changes reports whether Migrate may have to migrate the machine with head h.
func (m *Migrator) changes(h *record.Head) bool {
	if m.upgrades() {
		return m.Kind.Upcasts(h.Version) || m.Kind.Catalog.TrustsOlder(h)
	}
	return h.Version > savepoint.PackVersion(m.Options.To) && !(m.Options.Restore && h.Deleted)
}

// migrateAll migrates the machines concurrently and fills in the report.
func (m *Migrator) migrateAll(ctx context.Context, ids []string) error {
	rep := m.rep
	rep.Machines = rep.Migrated + len(ids)
	m.skipped = nil
	changes := make([]*savepoint.MachineChange, len(ids))
	if !m.Options.Restore {
		changes = changes[:min(len(ids), maxChanges)]
	}
	done := 0
	err := parallel.Do(ctx, m.workers(), len(ids), func(i int) (*savepoint.MachineChange, error) {
		if m.Options.DryRun {
			return m.try(ctx, ids[i])
		}
		return m.MigrateMachine(ctx, ids[i])
	}, func(i int, change *savepoint.MachineChange, err error) error {
		done++
		if i < len(changes) {
			changes[i] = change
		}
		switch {
		case err == nil:
			rep.Migrated++
		case errors.Is(err, savepoint.ErrNotFound): // It was purged in the meantime.
		case stopsMigration(ctx, err):
			return err
		case m.skips(ctx, ids[i], err):
			m.skipped = append(m.skipped, ids[i])
		default:
			rep.Failed = append(rep.Failed, savepoint.Outward(err))
		}
		return savepoint.ReportProgress(m.Options.Progress, done, len(ids))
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
		errors.Is(err, savepoint.ErrStopped) ||
		errors.Is(err, savepoint.ErrClosed) ||
		errors.Is(err, savepoint.ErrInDoubt) ||
		errors.Is(err, savepoint.ErrDiskFull) ||
		errors.Is(err, savepoint.ErrUnavailable)
}

// MigrateMachine migrates one machine in its own step. With Options.Restore, change describes the
// earlier state to which the machine was returned.
func (m *Migrator) MigrateMachine(ctx context.Context, id string) (change *savepoint.MachineChange, err error) {
	if err := m.checkHistory(ctx, id); err != nil {
		return nil, err
	}
	own := savepoint.NewWriteOptions([]savepoint.WriteOption{savepoint.OriginSystem})
	ack := m.DB.Write(ctx, m.Kind.At(id), core.OpMigrate, own, func(d *core.Draft) error {
		if d.Machine.Seq == 0 {
			return core.NotFoundError(d.Machine)
		}
		if !m.changes(&d.Head) && (m.previous == nil || d.Head.HandedBack) {
			return nil
		}
		if !m.upgrades() {
			var err error
			change, err = m.migrateBack(ctx, d)
			return err
		}
		deleted, from := d.Head.Deleted, savepoint.UnpackVersion(d.Head.Version)
		err := d.MigrateHere(savepoint.By(m.Options.Actor), savepoint.Because(m.Options.Reason))
		if err == nil && deleted { // The record with the migrated state has undeleted the machine.
			d.SetOptions(m.writeOptions(fmt.Sprintf(record.CauseMigrated, from, m.Kind.Version)))
			err = d.Tombstone(m.Kind.PackedVersion, nil)
		}
		return err
	})
	_, err = ack.Wait(ctx)
	return change, err
}

// writeOptions returns the options of a record that the migration adds.
func (m *Migrator) writeOptions(cause string) *savepoint.WriteOptions {
	return savepoint.NewWriteOptions([]savepoint.WriteOption{
		savepoint.OriginSystem,
		savepoint.Cause(cause),
		savepoint.By(m.Options.Actor),
		savepoint.Because(m.Options.Reason),
	})
}
