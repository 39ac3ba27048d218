package catalog

import (
	"context"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/contract"
)

// Another process may run a release whose strategy is SnapshotOnly. Its writes have no records, but
// they use up positions, so they leave gaps in the feed. A gap does not say which machine or even
// which kind was written to. A playSet then asks the engine for its changes. If those are unknown,
// the set is doubted until a census proves it complete; see witnesses.go.

// changedSince returns the IDs of the machines that were written to since a bookmark. They are
// unknown unless other processes write and the engine tracks changes.
func (k *Kind) changedSince(ctx context.Context, bookmark string) (engine.Changes, error) {
	tracker, ok := contract.As[engine.ChangeTracker](k.catalog.Engine)
	if !ok || !k.catalog.OthersWrite {
		return engine.Changes{Unknown: true}, nil
	}
	prefix := k.keyOf("")
	changes, err := tracker.Changes(ctx, prefix, bookmark)
	ids := make([]string, len(changes.Machines))
	for i, key := range changes.Machines {
		ids[i] = strings.TrimPrefix(key, prefix)
	}
	changes.Machines = ids
	return changes, err
}

// applyUnlogged updates s after a gap in the feed, or marks it as doubted.
func (k *Kind) applyUnlogged(ctx context.Context, s *playSet) error {
	if !s.ready.Load() { // The gap may be older than the bookmark.
		s.doubted = true
		return nil
	}
	changes, err := k.changedSince(ctx, s.bookmark)
	if err != nil {
		return err
	}
	if _, err := s.reread(ctx, changes.Machines); err != nil {
		return err
	}
	s.bookmark = changes.Mark
	s.doubted = s.doubted || changes.Unknown
	return nil
}
