package core

import (
	"context"
	"math"
	gometrics "runtime/metrics"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/budget"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// A Cache holds the machines in memory. Its lock guards the cache's bookkeeping. Using a cached
// machine does not take that lock, and only sets slot.used. No goroutine waits for a machine's lock
// while holding the cache's lock.
type Cache struct {
	opt   config.CacheOptions
	limit int64         // limit on size: CacheOptions.Bytes minus GC headroom
	claim *budget.Claim // nil unless the cache has joined the pool
	start time.Time
	late  atomic.Int64 // number of entries in lateSums, which count against the limit

	mu         sync.Mutex
	live       level // machines with a decoded state
	encoded    level // machines with only an encoded state
	size       int64 // total size of all machines, in bytes
	liveSize   int64 // size of their decoded states
	evicted    int64
	demoted    int64
	expired    int64
	sweeper    *time.Timer // runs sweep; nil while no machine can expire
	trimmer    *time.Timer // see trimLater; nil while the cache is within its limits
	trimPauses pace.Backoff
	closed     bool // the timers must not be set again

	ended endedSet

	awake  []*Machine  // those that may rest; see cache_rest.go
	rester *time.Timer // runs DB.restUnused; may be nil while awake is empty

	left     []*Machine                        // machines evicted under the current lock, for keepSums
	keepSums func(left []*Machine, swept bool) // see DB.keepSums; called without the lock
	leaving  atomic.Int64                      // how many calls of keepSums with machines are under way
}

// slot is the cache's data for one machine. All fields except used are guarded by Cache.mu.
type slot struct {
	used  atomic.Int64 // time of the last use, in nanoseconds since Cache.start
	level *level       // nil when the machine is not in the cache
	index int          // in level.all
	size  machineSize
	same  *Machine // the next one with the same hash; guarded by the tablePart
}

func newCache(o config.CacheOptions, keepSums func([]*Machine, bool)) *Cache {
	return &Cache{
		opt:        o,
		limit:      withoutGarbage(o.Bytes),
		start:      time.Now(),
		keepSums:   keepSums,
		trimPauses: pace.Backoff{First: firstTrim, Max: lastTrim},
	}
}

// Room returns how many bytes the cached machines may use. The state digests that are kept for
// evicted machines (see lateSums) count against the cache's limit. They count for at most an eighth
// of the limit, because evicting a machine to make room may add another digest.
func (c *Cache) Room() int64 { return c.limit - min(c.late.Load()*lateBytes, c.limit/8) }

// withoutGarbage returns how many bytes of live data fit in a memory budget of the given size. The
// rest of the budget is needed for garbage, which the garbage collector lets grow in proportion to
// the live data. With the default GOGC, the result is half of the budget.
func withoutGarbage(bytes int64) int64 {
	s := []gometrics.Sample{{Name: "/gc/gogc:percent"}}
	gometrics.Read(s)
	percent := uint64(100)
	// With the collector off, only GOMEMLIMIT bounds the garbage.
	if s[0].Value.Kind() == gometrics.KindUint64 && s[0].Value.Uint64() <= 400 {
		percent = s[0].Value.Uint64()
	}
	return int64(float64(bytes) * 100 / float64(100+percent))
}

// unlock releases c.mu, and then passes the machines in c.left, which were evicted under the lock,
// to c.keepSums. swept makes it store their digests without waiting for a full batch.
func (c *Cache) unlock(swept bool) {
	left := c.left
	c.left = nil
	if len(left) > 0 {
		c.leaving.Add(1)
		defer c.leaving.Add(-1)
	}
	c.updateClaim()
	c.mu.Unlock()
	if len(left) > 0 || swept {
		c.keepSums(left, swept)
	}
}

// AwaitLeaving waits until c.keepSums has finished with the evicted machines, or ctx is done. Until
// then, such a machine is neither in the cache nor in lateSums, so Shutdown would miss its digest.
func (c *Cache) AwaitLeaving(ctx context.Context) {
	for c.leaving.Load() > 0 && ctx.Err() == nil {
		_ = pace.Rest(ctx, time.Millisecond)
	}
}

// at converts a time to the form used in slot.used.
func (c *Cache) at(t time.Time) int64 { return int64(t.Sub(c.start)) }

// outlived reports whether the machine has been unused for longer than the TTL.
func (c *Cache) outlived(m *Machine, now int64) bool {
	return c.opt.TTL > 0 && now-m.slot.used.Load() > int64(c.opt.TTL)
}

// get returns the machine, creating an entry if it is not in memory, and marks it as used.
func (c *Cache) get(k *Kind, id string) *Machine {
	now := c.at(time.Now())
	if m := k.machines.find(id); m != nil && !c.outlived(m, now) {
		m.use(now)
		return m
	}
	c.mu.Lock()
	defer c.unlock(false)
	m := k.machines.find(id)
	if m != nil && c.outlived(m, now) {
		if c.evict(m) {
			c.expired++
			m = nil
		}
	}
	if m != nil {
		m.use(now)
		return m
	}
	m = NewMachine(k, id)
	m.use(now)
	m.slot.size.encoded = machineBytes
	c.size += m.slot.size.encoded
	c.encoded.add(m)
	k.machines.add(m)
	if c.opt.TTL > 0 && c.sweeper == nil && !c.closed {
		c.sweeper = time.AfterFunc(c.opt.TTL+c.opt.TTL/4, c.sweep)
	}
	return m
}

// sweep evicts expired machines. It reschedules itself as long as any machines are in memory.
func (c *Cache) sweep() {
	c.mu.Lock()
	defer c.unlock(true)
	c.expire(math.MaxInt)
	c.sweeper = nil
	if !c.closed && c.count() > 0 {
		c.sweeper = time.AfterFunc(c.opt.TTL/4+1, c.sweep)
	}
}

// Close stops the cache's timers, and leaves its share of the memory to other databases.
func (c *Cache) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.leavePool()
	for _, timer := range []*time.Timer{c.sweeper, c.trimmer, c.ended.sweeper, c.rester} {
		if timer != nil {
			timer.Stop()
		}
	}
}

// count returns the number of machines. c.mu is held.
func (c *Cache) count() int { return len(c.live.all) + len(c.encoded.all) }

// Machines returns all machines in memory, those with a decoded state first.
func (c *Cache) Machines() []*Machine {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Concat(c.live.all, c.encoded.all)
}

// remove removes a machine from the cache. The caller has already set m.gone.
func (c *Cache) remove(m *Machine) {
	c.mu.Lock()
	c.drop(m)
	c.unlock(false)
}

// drop removes m from its level and from its kind's table, and subtracts its size from the totals.
// c.mu is held.
func (c *Cache) drop(m *Machine) {
	if m.slot.level == nil {
		return
	}
	m.slot.level.remove(m)
	c.ended.remove(m)
	c.size -= m.slot.size.live + m.slot.size.encoded
	c.liveSize -= m.slot.size.live
	m.slot.size = machineSize{}
	m.Kind.machines.remove(m)
}

// resize updates the size of a machine after a use, and evicts machines if necessary.
func (c *Cache) resize(m *Machine, size machineSize) {
	defer c.trimPool()
	c.mu.Lock()
	defer c.unlock(false)
	if m.slot.level == nil {
		return // It has been evicted in the meantime.
	}
	c.setSize(m, size)
	c.enforceBounds()
	c.trimLater()
}

// The shortest and the longest pause between attempts to evict machines that were busy; see
// trimLater.
const (
	firstTrim = 50 * time.Millisecond
	lastTrim  = time.Second
)

// trimLater schedules a call of enforceBounds after a pause, if the cache exceeds its limits now.
// Machines with queued writes cannot be evicted yet, and without this timer they would stay until
// the database is used again. c.mu is held.
func (c *Cache) trimLater() {
	if c.trimmer != nil || c.closed {
		return
	}
	c.updateClaim()
	if c.withinBounds() && c.claim.Excess() == 0 && c.ended.recent.Len() <= keptEnded {
		c.trimPauses.Reset()
		return
	}
	c.trimmer = time.AfterFunc(c.trimPauses.Next(), func() {
		c.trimPool()
		c.mu.Lock()
		defer c.unlock(false)
		c.trimmer = nil
		if !c.closed {
			c.enforceBounds()
			c.trimLater()
		}
	})
}

// withinBounds reports whether the cache is within the limits of its CacheOptions. c.mu is held.
func (c *Cache) withinBounds() bool {
	if c.opt.Off {
		return c.count() == 0
	}
	bytesFit := c.size <= c.Room()
	machinesFit := c.opt.Machines == 0 || c.count() <= c.opt.Machines
	return bytesFit && machinesFit
}

// setSize records the new size of m and updates the totals. It moves m to c.live if m has a decoded
// state, and to c.encoded otherwise. c.mu is held.
func (c *Cache) setSize(m *Machine, size machineSize) {
	old := m.slot.size
	if size == old {
		return
	}
	c.size += size.live + size.encoded - old.live - old.encoded
	c.liveSize += size.live - old.live
	m.slot.size = size
	want := &c.encoded
	if size.live > 0 {
		want = &c.live
	}
	if m.slot.level != want {
		m.slot.level.remove(m)
		want.add(m)
	}
}

// enforceBounds demotes and evicts machines, least recently used first, until the cache is within
// its limits or no more machines can be removed. c.mu is held.
func (c *Cache) enforceBounds() {
	c.trimEnded()
	if c.opt.TTL > 0 {
		c.expire(16) // A caller is waiting, so leave the rest to sweep.
	}
	if c.opt.Off {
		c.shrink(&c.live, c.evict, func() bool { return len(c.live.all) == 0 })
		c.shrink(&c.encoded, c.evict, func() bool { return len(c.encoded.all) == 0 })
		return
	}
	c.shrinkTo(c.Room(), c.limit/4)
}

// shrinkTo reduces the cache to size bytes, and to the limits of its CacheOptions. It evicts
// machines only once the decoded states are down to liveSize bytes. c.mu is held.
func (c *Cache) shrinkTo(size, liveSize int64) {
	demotedEnough := func() bool { return c.liveSize <= liveSize || c.size <= size }
	fits := func() bool { return c.size <= size && c.withinBounds() }
	c.shrink(&c.live, c.demote, demotedEnough)
	c.shrink(&c.encoded, c.evict, fits)
	c.shrink(&c.live, c.evict, fits)
}

// expire evicts machines that have been unused for longer than the TTL, up to the given number.
// c.mu is held.
func (c *Cache) expire(most int) {
	now := c.at(time.Now())
	old := now - int64(c.opt.TTL)
	for _, l := range []*level{&c.live, &c.encoded} {
		for ; most > 0 && l.earliestUse() < old; most-- {
			m := l.oldest()
			if m == nil || m.slot.used.Load() >= old {
				break
			}
			if c.evict(m) {
				c.expired++
			} else {
				m.use(now)
			}
		}
	}
}

// EvictAll evicts every machine that is not in use.
func (c *Cache) EvictAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	never := func() bool { return false }
	c.shrink(&c.live, c.evict, never)
	c.shrink(&c.encoded, c.evict, never)
	c.left = nil
	c.updateClaim()
}

// EvictUnwritten evicts the machines with the given IDs, unless they are in use or have been
// played.
func (c *Cache) EvictUnwritten(k *Kind, ids []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ids {
		m := k.machines.find(id)
		if m == nil {
			continue
		}
		if m.tryLock() {
			unwritten := !m.written && m.slot.level != nil
			if unwritten && c.evictLocked(m) {
				c.expired++ // A larger cache would not have kept it.
			}
			m.Unlock()
		}
	}
	c.updateClaim()
}

// maxBusy is how many busy machines shrink tries before it gives up, because a caller is waiting.
var maxBusy = threshold.New("savepoint.maxBusy", 64, 1)

// shrink calls remove for the machines of a level, least recently used first, until done returns
// true. A machine that cannot be removed is in use, so it is marked as used now.
func (c *Cache) shrink(l *level, remove func(*Machine) bool, done func() bool) {
	for busy := 0; busy < maxBusy && !done(); {
		m := l.oldest()
		if m == nil {
			return
		}
		if !remove(m) {
			now := c.at(time.Now())
			m.use(max(now, m.slot.used.Load()+1)) // later than before, even if the clock has not moved
			busy++
		}
	}
}

// evict removes a machine if it is not in use and all its writes are durable. c.mu is held.
func (c *Cache) evict(m *Machine) bool {
	if !m.tryLock() {
		return false
	}
	defer m.Unlock()
	return c.evictLocked(m)
}

// evictLocked is like evict, for a caller that holds the machine's lock.
func (c *Cache) evictLocked(m *Machine) bool {
	if !m.idle() || m.doubt.Load() {
		return false
	}
	// A failed machine can be evicted once its writer can learn of the failure; see forgetFailed.
	if latest := m.latest.Load(); m.failed.Load() && latest != nil && !latest.Resolved() {
		return false
	}
	m.gone = true
	c.drop(m)
	c.evicted++
	m.noteTail()
	if needsLateSum(m) {
		c.left = append(c.left, m)
	} else {
		m.Forget() // A Ref may still point to it.
	}
	return true
}

// demote drops the decoded state of a machine that is not in use. c.mu is held.
func (c *Cache) demote(m *Machine) bool {
	if !m.tryLock() {
		return false
	}
	defer m.Unlock()
	if m.encoded.shed.state > 0 { // It has no encoded state to fall back to.
		return c.evictLocked(m)
	}
	if m.failed.Load() || m.encoded.state == nil {
		return false
	}
	m.Live = nil
	m.encoded.tail.clip()
	m.reported = m.size()
	c.setSize(m, m.reported)
	c.demoted++
	return true
}
