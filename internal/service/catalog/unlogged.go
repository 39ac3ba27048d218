package catalog

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/contract"
)

// Another process may run a release whose strategy is SnapshotOnly. Its writes have no records, but
// they use up positions, so they leave gaps in the feed. A gap does not say which machine or even
// which kind was written to. A playSet then asks the engine for its changes. If those are unknown,
// the set is doubted until a census proves it complete.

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

// censusTries is how many censuses confirm considers while machines start and finish during them.
const censusTries = 8

// confirm reads the members of a doubted set again, and reports whether it is complete. counted
// lists the members before a census, which found surplus more machines in play. Each of them that
// had left by then may have offset a missing machine.
//
// Machines that start or finish during the census spoil it, so confirm repeats it, which is cheap.
// Those that the feed shows to finish later do not, however long it takes to read the members.
func (s *playSet) confirm(ctx context.Context, counted []string, surplus int64) (complete bool, err error) {
	pos := s.pos // s.pos stays, so that the next list sees the gaps after it.
	for try := 1; ; try++ {
		var during Written
		if during, pos, err = s.kind.writtenAfter(ctx, pos); err != nil {
			return false, err
		}
		if _, err := s.reread(ctx, during.IDs); err != nil {
			return false, err
		}
		if surplus+int64(len(s.departed(counted))) <= 0 {
			break
		}
		if len(during.IDs) == 0 || try == censusTries {
			return false, nil
		}
		counted = s.ids()
		c, err := s.kind.takeCensus(ctx, s)
		if errors.Is(err, errCommitting) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		_, surplus = c.compare(s.kind)
		surplus -= c.unreadable
	}
	s.mu.Lock()
	known := maps.Clone(s.members)
	s.mu.Unlock()
	if _, err := s.reread(ctx, s.ids()); err != nil {
		return false, err
	}
	left := s.departed(counted)
	if surplus+int64(len(left)) > 0 {
		later, _, err := s.kind.writtenAfter(ctx, pos)
		if err != nil {
			return false, err
		}
		// If a member's records skip a seq, a write without a record may have finished it earlier.
		left = slices.DeleteFunc(left, func(id string) bool {
			first := later.first[id]
			return first > 0 && first <= known[id].seq+1
		})
	}
	s.doubted = surplus+int64(len(left)) > 0
	return !s.doubted, nil
}

// writtenAfter returns the machines that have records after pos, and the last position.
func (k *Kind) writtenAfter(ctx context.Context, pos uint64) (w Written, last uint64, err error) {
	if last, err = k.catalog.LastPosition(ctx); err != nil {
		return Written{}, 0, err
	}
	w, err = k.WrittenBetween(ctx, pos, last)
	return w, last, err
}

// departed returns the IDs that are not members.
func (s *playSet) departed(ids []string) (left []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		if _, stays := s.members[id]; !stays {
			left = append(left, id)
		}
	}
	return left
}
