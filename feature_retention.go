package savepoint

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/service/retention"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

var defaultRetentionPolicy = RetentionPolicy{MaxRecords: -1, MaxBytes: -1, MaxAge: -1, ArchiveAfter: -1}

// or returns p with its zero fields taken from d.
func (p RetentionPolicy) or(d RetentionPolicy) RetentionPolicy {
	orDefault(&p.MaxRecords, d.MaxRecords)
	orDefault(&p.Batch, d.Batch)
	orDefault(&p.MaxBytes, d.MaxBytes)
	orDefault(&p.MaxAge, d.MaxAge)
	orDefault(&p.ArchiveAfter, d.ArchiveAfter)
	orDefault(&p.PurgeAfter, d.PurgeAfter)
	return p
}

// Defaults of Options.RetainEvery and Options.RetainUnread.
const (
	defaultRetainEvery  = time.Hour
	defaultRetainUnread = 7 * 24 * time.Hour
)

// addToRetention applies the policy of a newly registered kind from now on.
func (db *DB) addToRetention(k *kind) {
	db.retainer.Register(k.catalog, retention.Policy(k.retention), retained{db, k})
	if !db.opt.ReadOnly {
		db.warnOfArchive(k)
		db.warnOfExpiry(k)
	}
}

// retained implements [retention.Machines], which documents the methods.
type retained struct {
	db   *DB
	kind *kind
}

func (r retained) Head(ctx context.Context, id string) (record.Head, error) {
	_, h, err := r.db.logOf(r.kind, id).readHead(ctx)
	return h, err
}

func (r retained) Plan(ctx context.Context, req retention.Request, rep *report.Compact) (*retention.Compaction, error) {
	c, err := r.db.planCompaction(ctx, r.kind, req.ID, req.Number, req.To, rep)
	if c == nil || err != nil {
		return nil, err
	}
	c.byPolicy = true
	c.expired = req.Expired
	return &retention.Compaction{To: c.to, Bytes: c.bytes, Wait: c.wait, Push: func(ctx context.Context) (bool, error) {
		err := c.push(ctx)
		return c.ack != nil, err
	}}, nil
}

// MayMigrate reports false if the application's types are unknown, or lack some of the stored
// fields, and during a rollback.
func (r retained) MayMigrate() bool {
	k := r.kind
	hasMigrations := len(k.migrations.starts) > 0
	knowsAllFields := !k.untyped() && !k.fields.Lossy
	return hasMigrations && knowsAllFields && k.rollback.Load() == nil
}

func (r retained) Migrate(ctx context.Context, id string) error {
	m := migrator{db: r.db, kind: r.kind, opt: MigrateOptions{To: r.kind.version, Reason: "retention"}}
	_, err := m.migrate(ctx, id)
	return err
}

// warnOfExpiry logs a warning if PurgeAfter cannot do all that it says for a kind.
func (db *DB) warnOfExpiry(k *kind) {
	if k.retention.PurgeAfter <= 0 {
		return
	}
	if _, lists := db.opt.Archive.(archive.Lister); db.opt.Archive != nil && !lists {
		db.log.Warn("Retention.PurgeAfter cannot expire archived records, and deletes those of purged machines only from an archive.Deleter: implement archive.Lister in Options.Archive", "kind", k.name)
	}
	if len(k.final) == 0 && k.phases {
		db.log.Warn("Retention.PurgeAfter purges only the deleted machines of a kind without final phases: list the phases that end a game in Kind.Final, or give the kind a negative PurgeAfter", "kind", k.name)
	}
}

// warnOfArchive logs a warning if the settings suggest that the application expects an archive
// where there is none, or expects deletion where there is one.
func (db *DB) warnOfArchive(k *kind) {
	o := &db.opt
	r := &k.retention
	onlyMaxAge := r.MaxAge > 0 && r.ArchiveAfter <= 0 && r.PurgeAfter <= 0
	switch {
	case !k.strategy.keepsEvents():
	case o.Engine != nil && !o.archives() && o.Retention.ArchiveAfter > 0:
		db.log.Warn("Retention.ArchiveAfter is set, but a database without a file has no default archive, so retention and Compact delete the records that they remove: set Options.Archive, or remove ArchiveAfter", "kind", k.name)
	case db.backup.HoldsArchive() && onlyMaxAge:
		db.log.Warn("Retention.MaxAge does not delete old records, but moves them to the archive at Backup.URL: set Retention.PurgeAfter (PURGE_AFTER_DAYS) to delete them and finished games, or Retention.ArchiveAfter to keep them", "kind", k.name)
	}
}
