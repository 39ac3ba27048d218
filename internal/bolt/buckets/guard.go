package buckets

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/bolt/safeguard"
)

// remapPoll is the longest time for which a held tree delays a remap, and with it all transactions.
const remapPoll = 10 * time.Millisecond

// A Guard ends the read transaction of a held tree, either on request or as soon as bbolt waits
// for it in order to remap the file. The holder releases its trees when the map is nearly full, but
// cannot know how much the next transaction adds.
//
// Each tree has a goroutine of its own, which takes no lock of the holder before it has ended the
// transaction. While a remap waits, ending one transaction can block until all others have ended.
type Guard struct {
	stop, ended chan struct{}
	Remapped    atomic.Bool // the transaction was ended for a remap, and must not be used
}

// NewGuard takes over tx, a read transaction. It calls remapped if it has ended tx for a remap.
func NewGuard(tx *Tx, remapped func(*Guard)) *Guard {
	g := &Guard{stop: make(chan struct{}), ended: make(chan struct{})}
	_, mapped, _ := safeguard.Locks(tx.Bolt.DB()) // Open has logged an error.
	go func() {
		remap := g.await(mapped)
		g.Remapped.Store(remap)
		_ = Guarded(tx.Rollback) // fails only if called twice
		close(g.ended)
		if remap {
			remapped(g)
		}
	}()
	return g
}

// await returns false after a request to stop, and true if bbolt waits for the lock of its map.
func (g *Guard) await(mapped *sync.RWMutex) (remap bool) {
	poll := time.NewTicker(remapPoll)
	defer poll.Stop()
	for {
		select {
		case <-g.stop:
			return false
		case <-poll.C:
		}
		if mapped == nil {
			continue
		}
		if !mapped.TryRLock() {
			return true
		}
		mapped.RUnlock()
	}
}

// End ends the transaction, unless a remap has done so. It must be called only once.
func (g *Guard) End() {
	close(g.stop)
	<-g.ended
}
