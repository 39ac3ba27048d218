package catalog

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

const censusWait = 2 * time.Second // how long takeCensus waits for a running commit

// A census is the result of comparing a playSet with the engine's counts of machines per version
// and phase. It shows whether the set lacks any machine in play.
type census struct {
	pos     uint64
	outside map[phaseGroup]int64 // machines that are neither deleted nor in the set
	partial bool                 // as in the set
	corrupt bool                 // the engine has heads of an unknown kind
}

var errCommitting = errors.New("a commit is taking too long")

// takeCensus counts the machines that are not in s, per phaseGroup. It holds off this process's
// commits while it counts. If a running commit is blocked, for example by DB.Pause, it gives up
// after censusWait and returns errCommitting.
func (k *Kind) takeCensus(ctx context.Context, s *playSet) (census, error) {
	var c census
	done := make(chan error, 1)
	count := func() {
		defer k.catalog.Commits.Unlock()
		done <- c.take(ctx, k, s)
	}
	if k.catalog.Commits.TryLock() {
		count()
		return c, <-done
	}
	go func() {
		k.catalog.Commits.Lock()
		count()
	}()
	select {
	case err := <-done:
		return c, err
	case <-time.After(censusWait):
		return census{}, errCommitting
	case <-ctx.Done():
		return census{}, context.Cause(ctx)
	}
}

func (c *census) take(ctx context.Context, k *Kind, s *playSet) (err error) {
	if !k.catalog.OthersWrite {
		if c.pos, err = k.catalog.LastPosition(ctx); err != nil {
			return err
		}
	}
	counts, err := k.catalog.Engine.Counts(ctx)
	c.outside = map[phaseGroup]int64{}
	for _, n := range counts {
		c.corrupt = c.corrupt || n.Kind == 0
		if n.Kind == k.Number && !n.Deleted {
			c.outside[phaseGroup{n.Schema, n.Phase}] = n.Machines
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.members {
		g := m.phaseGroup
		if _, counted := c.outside[g]; !counted {
			g.Phase = engine.OtherPhases
		}
		if !m.unreadable {
			c.outside[g]--
		}
	}
	c.partial = s.partial
	return err
}

// compare returns how many machines are outside the playSet although they may be in play.
// unsurveyed reports whether there are also machines that were stored as finished, but that a
// migration may put back in play.
//
// settled holds the number of unmigrated machines in each group that are known to be finished. They
// do not count as missing. A group may now have fewer machines than that, because some were
// migrated or purged since. Its count then proves nothing: if two machines have left the group and
// an older version has added one, the new machine goes unnoticed. So a shortfall counts as missing
// machines unless sawWrites is set, which means that all writes were seen in the feed.
func (c *census) compare(k *Kind, settled map[phaseGroup]int64, sawWrites bool) (missing int64, unsurveyed bool) {
	for g, n := range c.outside {
		renames := k.renames(g)
		if renames && n > 0 {
			n -= settled[g]
			if sawWrites {
				n = max(n, 0)
			}
		}
		switch {
		case n == 0:
		case !k.Final[g.Phase]:
			missing += max(n, -n)
		case renames:
			unsurveyed = true
		}
	}
	return missing, unsurveyed
}

// surplus returns how many more machines are in the groups that are not final than the set and
// settled explain. Unlike the result of compare, it stays the same if a member changes its phase.
func (c *census) surplus(k *Kind, settled map[phaseGroup]int64) (surplus int64) {
	for g, n := range c.outside {
		if k.renames(g) && n > 0 {
			n = max(n-settled[g], 0)
		}
		if !k.Final[g.Phase] {
			surplus += n
		}
	}
	return surplus
}

// mayAddToSurplus returns how many of the given machines can raise the surplus of a census by a write.
func (s *playSet) mayAddToSurplus(ids []string) (n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		if m, ok := s.members[id]; !ok || m.unreadable || s.kind.renames(m.phaseGroup) {
			n++
		}
	}
	return n
}

// censusAttempts limits how often takeSteadyCensus counts.
const censusAttempts = 3

// takeSteadyCensus is like takeCensus, but counts again if a member leaves its group concurrently,
// because that can hide a machine outside the set. It returns the groups that members have left
// during the last attempt. This matters only for a set that is being loaded while other processes
// write. If sawWrites is set, the feed has shown all writes, so only the final groups are checked.
func (k *Kind) takeSteadyCensus(ctx context.Context, s *playSet, sawWrites bool) (c census, left []phaseGroup, err error) {
	for range censusAttempts {
		var inDoubt map[string]phaseGroup
		if k.catalog.OthersWrite && !s.ready.Load() {
			inDoubt = s.membersIn(func(g phaseGroup) bool { return !sawWrites || k.Final[g.Phase] })
		}
		if c, err = k.takeCensus(ctx, s); err != nil || len(inDoubt) == 0 {
			return c, nil, err
		}
		if left, err = s.groupsLeft(ctx, inDoubt); err != nil || len(left) == 0 {
			break
		}
	}
	return c, left, err
}

// membersIn returns the members whose group matches, with their groups.
func (s *playSet) membersIn(matches func(phaseGroup) bool) map[string]phaseGroup {
	s.mu.Lock()
	defer s.mu.Unlock()
	groups := map[string]phaseGroup{}
	for id, m := range s.members {
		if !m.unreadable && matches(m.phaseGroup) {
			groups[id] = m.phaseGroup
		}
	}
	return groups
}

// groupsLeft reads the heads of some members again, and returns the groups that they have left.
func (s *playSet) groupsLeft(ctx context.Context, groups map[string]phaseGroup) (left []phaseGroup, err error) {
	if _, err := s.reread(ctx, slices.Collect(maps.Keys(groups))); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, g := range groups {
		if m, ok := s.members[id]; !ok || m.phaseGroup != g {
			left = append(left, g)
		}
	}
	return left, nil
}
