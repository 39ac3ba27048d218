package savepoint

import (
	"container/list"

	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// keptEnded is how many machines stay cached after they have ended, for players who look at the
// result or start a rematch.
var keptEnded = threshold.New("savepoint.keptEnded", 1024, 1)

// ended reports whether h is the head of a finished or deleted machine.
func (k *kind) ended(h *record.Head) bool { return h.Deleted || k.final[h.Phase] }

// An endedQueue holds the cached machines that this process has finished or deleted, in the order
// in which they last ended. Some may be in play again.
type endedQueue struct {
	order    list.List
	elements map[*machine]*list.Element
}

// push adds m at the back of the queue, or moves it there.
func (q *endedQueue) push(m *machine) {
	if e := q.elements[m]; e != nil {
		q.order.MoveToBack(e)
		return
	}
	if q.elements == nil {
		q.elements = map[*machine]*list.Element{}
	}
	q.elements[m] = q.order.PushBack(m)
}

func (q *endedQueue) remove(m *machine) {
	if e := q.elements[m]; e != nil {
		q.order.Remove(e)
		delete(q.elements, m)
	}
}

// addEnded records that m has ended, and evicts the machines that ended longest ago.
func (c *cache) addEnded(m *machine) {
	c.mu.Lock()
	defer c.unlock(false)
	if m.slot.level != nil {
		c.ended.push(m)
		c.evictEnded()
		c.trimLater()
	}
}

// evictEnded removes all but the latest keptEnded machines from c.ended, and evicts those that are
// not in play again. Busy machines are left to the next call. c.mu is held.
func (c *cache) evictEnded() {
	next := c.ended.order.Front()
	for busy := 0; busy < maxBusy && c.ended.order.Len()-busy > keptEnded; {
		m := next.Value.(*machine)
		next = next.Next()
		if !m.tryAcquire() {
			busy++
			continue
		}
		if !m.kind.ended(&m.h) || m.doubt.Load() { // A doubt can last, so the other limits apply.
			c.ended.remove(m)
		} else if !c.evictLocked(m) {
			busy++
		}
		m.release()
	}
}
