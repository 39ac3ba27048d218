package core

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/outdated"
	"github.com/liap-tui/savepoint/internal/storage/heads"
)

// This file recognizes the data of a newer release that shares the database in a rolling deploy.

// MarkOutdated takes the error of reading a machine's state or record. It adds outdated.Err if a
// server of a newer release can read the data. latest means that the data is the current state.
func (db *DB) MarkOutdated(ctx context.Context, k *Kind, id string, latest bool, why error) error {
	if why == nil || !db.Options.Shared || outdated.Is(why) {
		return why
	}
	var newer bool
	var err error
	var still outdated.Check
	kept := strings.Clone(id)
	_, inMigration := errors.AsType[*savepoint.MigrationError](why)
	rejectedByApplication := errors.Is(why, savepoint.ErrProgram) || errors.Is(why, savepoint.ErrBadEvent)
	switch {
	case errors.Is(why, savepoint.ErrNewer):
		still = func(ctx context.Context) (bool, error) { return db.hasNewerVersion(ctx, k, kept) }
		newer = latest
		if !newer { // Records of a newer version outlast its rollback.
			newer, err = still(ctx)
		}
	case rejectedByApplication && !inMigration:
		// Without a new version, there is no rollback.
		still = func(ctx context.Context) (bool, error) {
			head, _, err := db.DurableHead(ctx, k, kept)
			return head.Seq > 0 && !head.Deleted, err
		}
		newer, err = db.hasNewerTypes(ctx, k)
	}
	switch {
	case err != nil && !MayFallBack(err):
		return err
	case newer:
		return db.outdated.Mark(k.Name, kept, why, still)
	}
	return why
}

// hasNewerVersion reports whether a machine's last write is from a newer version of its kind, which
// has not been rolled back.
func (db *DB) hasNewerVersion(ctx context.Context, k *Kind, id string) (bool, error) {
	head, _, err := db.DurableHead(ctx, k, id)
	if errors.Is(err, savepoint.ErrNewer) {
		return true, nil
	}
	newer := err == nil && head.Version.Compare(k.Version) > 0
	if !newer || !head.Deleted {
		return newer, err
	}
	// A rollback leaves deleted machines as they are.
	counts, err := heads.Versions(ctx, db.Engine, k.Number, k.PackedVersion)
	inUse := slices.ContainsFunc(SortedVersions(counts), func(v uint64) bool { return v > k.PackedVersion })
	if inUse || err != nil {
		return inUse, err
	}
	releases, err := kindnote.ReadReleases(ctx, db.Notes, k.StoredName)
	if err != nil {
		return false, err
	}
	return releases.Rollback == nil && releases.NewerRanAt(k.PackedVersion, math.MaxInt64), nil
}

// hasNewerTypes reports whether another process has added types to the kind since this one
// registered it, in a version that this one reads.
func (db *DB) hasNewerTypes(ctx context.Context, k *Kind) (bool, error) {
	n, _, err := kindnote.Read(ctx, db.Engine, k.StoredName)
	readable := func(version uint64) bool {
		_, err := k.MigrationPath(savepoint.UnpackVersion(version))
		return err == nil
	}
	added := func(s kindnote.Shape) bool {
		known := func(own kindnote.Shape) bool { return own.Event == s.Event && own.Text == s.Text }
		return !slices.ContainsFunc(k.Fields.Stored, known) && slices.ContainsFunc(s.Versions, readable)
	}
	return slices.ContainsFunc(n.Shapes, added), err
}

// RecordError is MarkOutdated for an error that the caller gets in place of a record.
func (db *DB) RecordError(ctx context.Context, k *Kind, id string, err error) error {
	if marked := db.MarkOutdated(ctx, k, id, false, err); outdated.Is(marked) {
		return savepoint.Outward(marked)
	}
	return err
}
