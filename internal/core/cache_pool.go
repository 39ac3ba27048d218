package core

import (
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/run/budget"
)

// pool holds the caches that share budget.Cache: all with the default size, in a process with a
// memory limit. When they exceed it together, the one with the least recently used machine shrinks.
// A busy database can therefore take most of the memory from idle ones.
//
// No goroutine holds the locks of two caches, or takes one while it holds pool.mu.
var pool struct {
	mu     sync.Mutex
	caches []*Cache // its elements are never overwritten
}

// poolSlack is how many bytes a cache frees beyond the pool's excess, so that few writes have to
// search the pool.
const poolSlack = 32 << 10

// joinPool adds a new cache to the pool, if the process has a memory limit.
func (c *Cache) joinPool() {
	if c.claim = budget.Cache.Claim(); c.claim == nil {
		return
	}
	pool.mu.Lock()
	defer pool.mu.Unlock()
	pool.caches = append(pool.caches, c)
}

// leavePool removes a closed cache from the pool. c.mu is held.
func (c *Cache) leavePool() {
	c.claim.Hold(0)
	pool.mu.Lock()
	defer pool.mu.Unlock()
	if i := slices.Index(pool.caches, c); i >= 0 {
		pool.caches = slices.Concat(pool.caches[:i], pool.caches[i+1:])
	}
}

// updateClaim tells the pool what the cache costs, with its late digests (see Room) and the room
// for garbage. c.mu is held.
func (c *Cache) updateClaim() {
	if c.claim != nil && !c.closed {
		size := c.size + min(c.late.Load()*lateBytes, c.size/8)
		c.claim.Hold(size * c.opt.Bytes / c.limit)
	}
}

// trimPool shrinks caches until the pool fits in its share. If it meets only busy machines, it
// leaves the rest to trimLater. c.mu is not held.
func (c *Cache) trimPool() {
	for c.claim.Excess() > 0 {
		if stalest := stalestCache(c.claim); stalest == nil || !stalest.yieldTo(c) {
			return
		}
	}
}

// spare returns how many bytes the pool may take from the cache. It leaves a quarter of an equal
// part, because a stalled database can fill the pool with machines that cannot be evicted. c.mu is
// held.
func (c *Cache) spare(claim *budget.Claim) int64 {
	kept := min(claim.EqualPart()/4, c.opt.Bytes)
	return c.size - kept*c.limit/c.opt.Bytes
}

// stalestCache returns the cache that has the least recently used machine, among those with bytes
// to spare, or nil.
func stalestCache(claim *budget.Claim) (stalest *Cache) {
	pool.mu.Lock()
	caches := pool.caches
	pool.mu.Unlock()
	var earliest time.Time
	for _, c := range caches {
		c.mu.Lock()
		for _, m := range []*Machine{c.live.oldest(), c.encoded.oldest()} {
			if m == nil || c.spare(claim) <= 0 {
				continue
			}
			used := c.start.Add(time.Duration(m.slot.used.Load()))
			if stalest == nil || used.Before(earliest) {
				stalest, earliest = c, used
			}
		}
		c.mu.Unlock()
	}
	return stalest
}

// yieldTo shrinks the cache by the pool's excess on behalf of taker, which may be c itself. It
// reports whether it has freed anything.
func (c *Cache) yieldTo(taker *Cache) bool {
	c.mu.Lock()
	before := c.size
	if excess := taker.claim.Excess(); excess > 0 && !c.closed {
		size := c.size - min(excess*c.limit/c.opt.Bytes+poolSlack, c.spare(taker.claim))
		c.shrinkTo(size, size/4)
	}
	freed := c.size < before
	if left := c.left; len(left) > 0 && c != taker {
		// keepSums calls the application, for which another database must not wait.
		c.left = nil
		c.leaving.Add(1)
		go func() {
			defer c.leaving.Add(-1)
			c.keepSums(left, false)
		}()
	}
	c.unlock(false)
	return freed
}
