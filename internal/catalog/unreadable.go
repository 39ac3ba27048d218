package catalog

import "context"

// A large kind lists its machines in play without reading the finished ones, so it cannot report
// that the head of a finished machine is unreadable. For the result to be the same at every size,
// no list of machines in play reports such a head. The head does not reveal whether its machine is
// finished, but the engine's counts do: if every machine that they count as unfinished is readable,
// the unreadable ones are all finished.

// unreadableFilter decides which machines with unreadable heads one listing omits.
type unreadableFilter struct {
	counted bool
	set     *playSet // nil if an unreadable machine outside the set may be in play
}

// finished reports whether the machine id, whose head cannot be read, is certainly not in play.
func (f *unreadableFilter) finished(ctx context.Context, k *Kind, id string) bool {
	if !f.counted {
		f.counted, f.set = true, k.provenPlaySet(ctx)
	}
	if f.set == nil {
		return false
	}
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	m, member := f.set.members[id]
	return !member || m.unreadable // Otherwise it was in play when it was last readable.
}

// provenPlaySet returns the kind's playSet if the engine's counts prove that every machine in play
// was readable when the set saw it. Otherwise, and after any error, it returns nil. It builds a set
// even for a small kind. If other processes write, the proof has a gap: a member that one of them
// has purged or has just finished offsets an unreadable machine in the counts.
func (k *Kind) provenPlaySet(ctx context.Context) *playSet {
	k.play.needed.Store(true)
	s, _ := k.playSetOf(ctx)
	if s == nil {
		return nil
	}
	c, err := k.takeCensus(ctx, s)
	if err != nil || c.corrupt {
		return nil
	}
	// playSet.settled proves nothing here, because it also counts unreadable machines.
	if missing, unsurveyed := c.compare(k, nil, false); missing > 0 || unsurveyed {
		return nil
	}
	return s
}
