package mirrors

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/async"
)

// This file delivers values asynchronously to a mirror that may be slow, fail, block or
// panic. Callers wait for the mirror only if they choose to.

// Store is the destination of the values.
type Store interface {
	Put(ctx context.Context, name string, value []byte) error
	Get(ctx context.Context, name string) ([]byte, error)
	Delete(ctx context.Context, name string) error
}

const (
	mostWaiting = 1 << 16          // maximum number of queued values, and of queued removals
	mostBytes   = 64 << 20         // maximum total size of the queued values
	maxTries    = 5                // attempts per value
	firstPause  = time.Second      // pause after a failed call; doubles with each further failure
	maxPause    = time.Minute      // maximum pause between attempts
	callTime    = 30 * time.Second // timeout of a call's context
	getTime     = 5 * time.Second  // how long Get waits
	maxGets     = 8                // maximum concurrent Gets, including abandoned ones
	flushWait   = time.Second      // how long Flush waits for a call to finish
)

// ErrFull is returned by Remove if too many removals are queued.
var ErrFull = errors.New("too many removals are queued for the mirror")

// Counts holds the statistics of a Queue.
type Counts struct {
	Waiting int   // values and removals not yet delivered
	Stored  int64 // values that the mirror accepted
	Failed  int64 // calls that returned an error, panicked, called Goexit or timed out
	Dropped int64 // values dropped because the queue was full or the mirror kept rejecting them
	Err     error // why the mirror is currently failing, or nil
}

// Queue queues puts and removals for one mirror. A goroutine, which runs only while there is work,
// delivers them one at a time. A new value replaces a queued value of the same name, so the mirror
// may never see the older one. A Queue is safe for concurrent use.
type Queue struct {
	mirror Store
	failed func(err error) // called when the mirror starts failing
	ctx    context.Context // parent of every call's context; canceled by End
	end    context.CancelFunc
	gets   chan struct{}
	most   int // limit on queued values, and on queued removals

	mu       sync.Mutex
	byName   map[string]*list.Element
	values   list.List     // *items with a value, oldest first
	removals list.List     // *items without a value
	bytes    int64         // total size of the values
	current  *item         // the item being delivered, or nil
	since    time.Time     // when the delivery of current began
	changed  chan struct{} // closed when the delivery of current ends
	running  bool
	counts   Counts
}

// item is the pending work for one name.
type item struct {
	name   string
	remove bool   // the stored value must be deleted, even if the new one is never delivered
	value  []byte // nil if there is none to store
	tries  int
}

// newQueue returns a Queue for a mirror. failed is called on the Queue's goroutine when the mirror
// starts failing.
func newQueue(s Store, failed func(err error)) *Queue {
	q := &Queue{
		mirror:  s,
		failed:  failed,
		most:    mostWaiting,
		gets:    make(chan struct{}, maxGets),
		byName:  map[string]*list.Element{},
		changed: make(chan struct{}),
	}
	q.ctx, q.end = context.WithCancel(context.Background())
	return q
}

// Put queues a value for delivery. The caller must not modify value afterwards. If the queue is
// full, the oldest values are dropped.
func (q *Queue) Put(name string, value []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	it := item{name: name, value: value}
	if old := q.byName[name]; old != nil {
		it.remove = q.take(old).remove
	}
	q.add(&it)
	for q.bytes > mostBytes || q.values.Len() > q.most {
		q.counts.Dropped++
		q.requeueRemoval(q.take(q.values.Front()))
	}
}

// Remove queues the removal of a name's value. The only possible error is ErrFull.
func (q *Queue) Remove(name string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if old := q.byName[name]; old != nil {
		q.take(old)
	}
	if q.removals.Len() >= q.most {
		return ErrFull
	}
	q.add(&item{name: name, remove: true})
	return nil
}

// add queues an item, and starts the delivering goroutine if necessary. No item with the same name
// may be queued. The caller must hold q.mu, and so must the callers of take and requeueRemoval.
func (q *Queue) add(it *item) {
	if it.value != nil {
		q.byName[it.name] = q.values.PushBack(it)
		q.bytes += int64(len(it.value))
	} else {
		q.byName[it.name] = q.removals.PushBack(it)
	}
	if !q.running {
		q.running = true
		go q.run()
	}
}

// take removes an item from the queue.
func (q *Queue) take(el *list.Element) *item {
	it := el.Value.(*item)
	if it.value != nil {
		q.values.Remove(el)
		q.bytes -= int64(len(it.value))
	} else {
		q.removals.Remove(el)
	}
	delete(q.byName, it.name)
	return it
}

// requeueRemoval is called for an item whose value is being dropped. If the item was also meant to
// delete the previously stored value, requeueRemoval queues that removal again.
func (q *Queue) requeueRemoval(it *item) {
	if it.remove {
		q.add(&item{name: it.name, remove: true})
	}
}

// run delivers items until the queue is empty.
func (q *Queue) run() {
	pauses := pace.Backoff{First: firstPause, Max: maxPause}
	for {
		it := q.next()
		if it == nil {
			return
		}
		err := q.deliver(it)
		q.finish(it, err)
		if err == nil {
			pauses.Reset()
		} else {
			_ = pauses.Rest(q.ctx) // next notices that the queue is closed.
		}
	}
}

// next dequeues the next item to deliver, removals first. If it returns nil, the goroutine must
// exit.
func (q *Queue) next() *item {
	q.mu.Lock()
	defer q.mu.Unlock()
	el := q.removals.Front()
	if el == nil {
		el = q.values.Front()
	}
	if el == nil || q.ctx.Err() != nil {
		q.running = false
		return nil
	}
	q.current = q.take(el)
	q.since = time.Now()
	return q.current
}

// deliver sends an item to the mirror. It first deletes the stored value if it.remove is set, and
// then puts it.value if there is one.
func (q *Queue) deliver(it *item) error {
	if it.remove {
		if err := q.call("Delete", func(ctx context.Context) error { return q.mirror.Delete(ctx, it.name) }); err != nil {
			return err
		}
	}
	if it.value == nil {
		return nil
	}
	return q.call("Put", func(ctx context.Context) error { return q.mirror.Put(ctx, it.name, it.value) })
}

// call runs fn, which calls the given method of the mirror. It waits until fn returns, even after
// the timeout, so that a later call cannot take effect before this one.
func (q *Queue) call(method string, fn func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(q.ctx, callTime)
	defer cancel()
	return <-async.Call(method, func() error { return fn(ctx) })
}

// finish records the result of a delivery. A failed item is requeued, unless there is a newer item
// with the same name or its value has used up its attempts.
func (q *Queue) finish(it *item, err error) {
	q.mu.Lock()
	begins := err != nil && q.counts.Err == nil
	q.counts.Err = err
	q.current = nil
	q.since = time.Time{}
	close(q.changed)
	q.changed = make(chan struct{})
	newer := q.byName[it.name]
	switch {
	case err == nil && it.value != nil:
		q.counts.Stored++
	case err == nil:
	case newer != nil:
		if it.remove {
			newer.Value.(*item).remove = true
		}
	case it.value != nil && it.tries+1 >= maxTries:
		q.counts.Dropped++
		q.requeueRemoval(it)
	default:
		it.tries++
		q.add(it)
	}
	if err != nil {
		q.counts.Failed++
	}
	q.mu.Unlock()
	if begins {
		q.failed(err)
	}
}

// Get returns the latest value of a name, from the queue or else from the mirror. If there is none,
// the error matches fs.ErrNotExist. Get waits at most 5 seconds for the mirror.
func (q *Queue) Get(ctx context.Context, name string) ([]byte, error) {
	if it := q.latestItem(name); it != nil {
		if it.value == nil {
			return nil, fs.ErrNotExist
		}
		return it.value, nil
	}
	select {
	case q.gets <- struct{}{}:
	default:
		return nil, fmt.Errorf("the mirror is not responding: %d calls to Get have not returned", maxGets)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, getTime, fmt.Errorf("the mirror's Get has not returned for %v", getTime))
	defer cancel()
	var value []byte
	result := async.Call("Get", func() (err error) {
		defer func() { <-q.gets }()
		value, err = q.mirror.Get(ctx, name)
		return err
	})
	var err error
	select {
	case err = <-result:
		if err == nil {
			return value, nil
		}
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		q.mu.Lock()
		q.counts.Failed++
		q.mu.Unlock()
	}
	return nil, err
}

// latestItem returns the undelivered item for a name, or nil.
func (q *Queue) latestItem(name string) *item {
	q.mu.Lock()
	defer q.mu.Unlock()
	if el := q.byName[name]; el != nil {
		return el.Value.(*item)
	}
	if q.current != nil && q.current.name == name {
		return q.current
	}
	return nil
}

// Has reports whether a put or removal is pending for a name.
func (q *Queue) Has(name string) bool { return q.latestItem(name) != nil }

// Await waits until nothing is pending for a name, and then returns true. It returns false when ctx
// is done, and immediately if the mirror is failing.
func (q *Queue) Await(ctx context.Context, name string) bool {
	for {
		// These are read before Has is called, so that no delivery is missed.
		q.mu.Lock()
		changed := q.changed
		failing := q.counts.Err != nil
		q.mu.Unlock()
		if !q.Has(name) {
			return true
		}
		if failing {
			return false
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// Flush waits until everything is delivered, and returns the number of items left. It gives up when
// ctx is done, when the mirror is failing, or when no call succeeds for a second.
func (q *Queue) Flush(ctx context.Context) (left int) {
	for {
		q.mu.Lock()
		left := q.left()
		changed := q.changed
		failing := q.counts.Err != nil
		q.mu.Unlock()
		if left == 0 || failing {
			return left
		}
		timer := time.NewTimer(flushWait)
		select {
		case <-changed:
			timer.Stop()
		case <-timer.C:
			return left
		case <-ctx.Done():
			timer.Stop()
			return left
		}
	}
}

func (q *Queue) left() int {
	n := q.values.Len() + q.removals.Len()
	if q.current != nil {
		n++
	}
	return n
}

// End cancels the calls to the mirror and drops the queued items.
func (q *Queue) End() { q.end() }

// Counts returns the current statistics.
func (q *Queue) Counts() Counts {
	q.mu.Lock()
	defer q.mu.Unlock()
	c := q.counts
	c.Waiting = q.left()
	if q.current != nil {
		if took := time.Since(q.since); took > callTime {
			c.Err = fmt.Errorf("the mirror is not responding: a call has not returned for %v", took.Round(time.Second))
		}
	}
	return c
}
