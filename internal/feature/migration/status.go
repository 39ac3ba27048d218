package migration

import (
	"context"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/heads"
)

// Status implements Store.MigrationStatus of the root package. It counts the machines of k by
// version, and finds the migration path from each version.
func Status(ctx context.Context, db *core.DB, k *core.Kind) (savepoint.MigrationStatus, error) {
	st := savepoint.MigrationStatus{Kind: k.Name, Version: k.Version}
	if db.Closed.Load() {
		return st, savepoint.ErrClosed
	}
	counts, err := heads.Versions(ctx, db.Engine, k.Number, k.PackedVersion)
	if err != nil {
		return st, savepoint.Outwardf("count the machines of kind %s by version: %w", k.Name, err)
	}
	for _, v := range core.SortedVersions(counts) {
		vs := savepoint.VersionStatus{Version: savepoint.UnpackVersion(v), Machines: counts[v]}
		path, err := k.MigrationPath(vs.Version)
		vs.Err = err
		if len(path) > 0 {
			vs.Back = hasDown(path)
			vs.Path = append(vs.Path, vs.Version)
		}
		for _, h := range path {
			vs.Path = append(vs.Path, h.To)
		}
		st.Versions = append(st.Versions, vs)
	}
	return st, nil
}
