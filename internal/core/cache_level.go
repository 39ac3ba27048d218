package core

import (
	"cmp"
	"slices"
)

// level holds the machines of one of the two levels of the cache; see CacheOptions.
//
// There is no LRU list, so using a machine does not have to update one. Instead, the least recently
// used machines are searched for only when some must be removed. The field limit is a cutoff time,
// and the field old is a sorted list of every machine that was last used at or before that time.
// When old is empty, a scan of all machines refills it with roughly the oldest sixteenth.
type level struct {
	all   []*Machine
	old   []candidate // the least recently used one last
	limit int64
}

// candidate is a machine that may be evicted. The entry is outdated if the machine's slot.used is
// now later than used.
type candidate struct {
	machine *Machine
	used    int64
}

func (l *level) add(m *Machine) {
	m.slot.level = l
	m.slot.index = len(l.all)
	l.all = append(l.all, m)
	l.consider(m)
}

func (l *level) remove(m *Machine) {
	last := len(l.all) - 1
	l.all[m.slot.index] = l.all[last]
	l.all[m.slot.index].slot.index = m.slot.index
	l.all[last] = nil
	l.all = l.all[:last]
	m.slot.level = nil
}

// consider inserts m into l.old if m was last used at or before l.limit.
func (l *level) consider(m *Machine) {
	if c := (candidate{m, m.slot.used.Load()}); c.used <= l.limit {
		i, _ := slices.BinarySearchFunc(l.old, c, newerFirst)
		l.old = slices.Insert(l.old, i, c)
	}
}

func newerFirst(a, b candidate) int { return cmp.Compare(b.used, a.used) }

// earliestUse returns a lower bound on the last use of every machine in the level.
func (l *level) earliestUse() int64 {
	if n := len(l.old); n > 0 {
		return l.old[n-1].used
	}
	return l.limit
}

// oldest returns the least recently used machine, or nil if there is none.
func (l *level) oldest() *Machine {
	for len(l.all) > 0 {
		if len(l.old) == 0 {
			l.refillOld()
			continue
		}
		last := len(l.old) - 1
		c := l.old[last]
		if c.machine.slot.level == l && c.machine.slot.used.Load() == c.used {
			return c.machine
		}
		l.old[last] = candidate{}
		l.old = l.old[:last]
		if c.machine.slot.level == l {
			l.consider(c.machine)
		}
	}
	return nil
}

// refillOld refills l.old, which must be empty, with the least recently used machines. It picks the
// cutoff time l.limit from a sample of the machines.
func (l *level) refillOld() {
	const samples = 64
	step := max(1, len(l.all)/samples)
	var times []int64
	for i := 0; i < len(l.all); i += step {
		times = append(times, l.all[i].slot.used.Load())
	}
	slices.Sort(times)
	l.limit = times[len(times)-1]
	if step > 1 {
		l.limit = times[len(times)/16]
	}
	for _, m := range l.all {
		if used := m.slot.used.Load(); used <= l.limit {
			l.old = append(l.old, candidate{m, used})
		}
	}
	slices.SortFunc(l.old, newerFirst)
}
