package savepoint

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/outdated"
)

// This file recognizes the data of a newer release that shares the database in a rolling deploy.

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
