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

// This file delivers values asynchronously to a store that may be slow, fail, block or
// panic. Callers wait for the store only if they choose to.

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
	progress    = time.Second      // how long Flush waits for a call to finish
)

// ErrFull is returned by Remove if too many removals are queued.
var ErrFull = errors.New("too many removals are queued for the mirror")

// Counts holds the statistics of a Queue.
type Counts struct {
	Waiting int   // values and removals not yet delivered
	Stored  int64 // values that the store accepted
	Failed  int64 // calls that returned an error, panicked, called Goexit or timed out
	Dropped int64 // values dropped because the queue was full or the store kept rejecting them
	Err     error // why the store is currently failing, or nil
}

// Queue queues puts and removals for one store. A goroutine, which runs only while there is work,
// delivers them one at a time. A new value replaces a queued value of the same name, so the store
// may never see the older one. A Queue is safe for concurrent use.
type Queue struct {
	store  Store
	failed func(err error) // called when the store starts failing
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

// newQueue returns a Queue for a store. failed is called on the Queue's goroutine when the store starts
// failing.
func newQueue(s Store, failed func(err error)) *Queue {
	o := &Queue{store: s, failed: failed, most: mostWaiting, gets: make(chan struct{}, maxGets), byName: map[string]*list.Element{}, changed: make(chan struct{})}
	o.ctx, o.end = context.WithCancel(context.Background())
	return o
}

// Put queues a value for delivery. The caller must not modify value afterwards. If the queue is
// full, the oldest values are dropped.
func (o *Queue) Put(name string, value []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	it := item{name: name, value: value}
	if old := o.byName[name]; old != nil {
		it.remove = o.take(old).remove
	}
	o.add(&it)
	for o.bytes > mostBytes || o.values.Len() > o.most {
		o.counts.Dropped++
		o.withoutValue(o.take(o.values.Front()))
	}
}

// Remove queues the removal of a name's value. The only possible error is ErrFull.
func (o *Queue) Remove(name string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if old := o.byName[name]; old != nil {
		o.take(old)
	}
	if o.removals.Len() >= o.most {
		return ErrFull
	}
	o.add(&item{name: name, remove: true})
	return nil
}

// add queues an item, and starts the delivering goroutine if necessary. No item with the same name
// may be queued. The caller must hold o.mu, and so must the callers of take and withoutValue.
func (o *Queue) add(it *item) {
	if it.value != nil {
		o.byName[it.name] = o.values.PushBack(it)
		o.bytes += int64(len(it.value))
	} else {
		o.byName[it.name] = o.removals.PushBack(it)
	}
	if !o.running {
		o.running = true
		go o.run()
	}
}

// take removes an item from the queue.
func (o *Queue) take(el *list.Element) *item {
	it := el.Value.(*item)
	if it.value != nil {
		o.values.Remove(el)
		o.bytes -= int64(len(it.value))
	} else {
		o.removals.Remove(el)
	}
	delete(o.byName, it.name)
	return it
}

// withoutValue is called for an item whose value is being dropped. If the item was also meant to
// delete the previously stored value, withoutValue queues that removal again.
func (o *Queue) withoutValue(it *item) {
	if it.remove {
		o.add(&item{name: it.name, remove: true})
	}
}

// run delivers items until the queue is empty.
func (o *Queue) run() {
	pauses := pace.Backoff{First: firstPause, Max: maxPause}
	for {
		it := o.next()
		if it == nil {
			return
		}
		err := o.deliver(it)
		o.finish(it, err)
		if err == nil {
			pauses.Reset()
		} else {
			_ = pauses.Rest(o.ctx) // next notices that the queue is closed.
		}
	}
}

// next dequeues the next item to deliver, removals first. If it returns nil, the goroutine must
// exit.
func (o *Queue) next() *item {
	o.mu.Lock()
	defer o.mu.Unlock()
	el := o.removals.Front()
	if el == nil {
		el = o.values.Front()
	}
	if el == nil || o.ctx.Err() != nil {
		o.running = false
		return nil
	}
	o.current, o.since = o.take(el), time.Now()
	return o.current
}

// deliver sends an item to the store. It first deletes the stored value if it.remove is set, and
// then puts it.value if there is one.
func (o *Queue) deliver(it *item) error {
	if it.remove {
		if err := o.call("Delete", func(ctx context.Context) error { return o.store.Delete(ctx, it.name) }); err != nil {
			return err
		}
	}
	if it.value == nil {
		return nil
	}
	return o.call("Put", func(ctx context.Context) error { return o.store.Put(ctx, it.name, it.value) })
}

// call runs fn, which calls the given method of the store. It waits until fn returns, even after
// the timeout, so that a later call cannot take effect before this one.
func (o *Queue) call(method string, fn func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(o.ctx, callTime)
	defer cancel()
	return <-async.Call(method, func() error { return fn(ctx) })
}

// finish records the result of a delivery. A failed item is requeued, unless there is a newer item
// with the same name or its value has used up its attempts.
func (o *Queue) finish(it *item, err error) {
	o.mu.Lock()
	begins := err != nil && o.counts.Err == nil
	o.counts.Err, o.current, o.since = err, nil, time.Time{}
	close(o.changed)
	o.changed = make(chan struct{})
	newer := o.byName[it.name]
	switch {
	case err == nil && it.value != nil:
		o.counts.Stored++
	case err == nil:
	case newer != nil:
		newer.Value.(*item).remove = newer.Value.(*item).remove || it.remove
	case it.value != nil && it.tries+1 >= maxTries:
		o.counts.Dropped++
		o.withoutValue(it)
	default:
		it.tries++
		o.add(it)
	}
	if err != nil {
		o.counts.Failed++
	}
	o.mu.Unlock()
	if begins {
		o.failed(err)
	}
}

// Get returns the latest value of a name, from the queue or else from the store. If there is none,
// the error matches fs.ErrNotExist. Get waits at most 5 seconds for the store.
func (o *Queue) Get(ctx context.Context, name string) ([]byte, error) {
	if it := o.latestItem(name); it != nil {
		if it.value == nil {
			return nil, fs.ErrNotExist
		}
		return it.value, nil
	}
	select {
	case o.gets <- struct{}{}:
	default:
		return nil, fmt.Errorf("the mirror is not responding: %d calls to Get have not returned", maxGets)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, getTime, fmt.Errorf("the mirror's Get has not returned for %v", getTime))
	defer cancel()
	var value []byte
	result := async.Call("Get", func() (err error) {
		defer func() { <-o.gets }()
		value, err = o.store.Get(ctx, name)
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
		o.mu.Lock()
		o.counts.Failed++
		o.mu.Unlock()
	}
	return nil, err
}

// latestItem returns the undelivered item for a name, or nil.
func (o *Queue) latestItem(name string) *item {
	o.mu.Lock()
	defer o.mu.Unlock()
	if el := o.byName[name]; el != nil {
		return el.Value.(*item)
	}
	if o.current != nil && o.current.name == name {
		return o.current
	}
	return nil
}

// Has reports whether a put or removal is pending for a name.
func (o *Queue) Has(name string) bool { return o.latestItem(name) != nil }

// Await waits until nothing is pending for a name, and then returns true. It returns false when ctx
// is done, and immediately if the store is failing.
func (o *Queue) Await(ctx context.Context, name string) bool {
	for {
		o.mu.Lock()
		changed, failing := o.changed, o.counts.Err != nil // first, so that no delivery is missed
		o.mu.Unlock()
		if !o.Has(name) {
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
// ctx is done, when the store is failing, or when no call succeeds for a second.
func (o *Queue) Flush(ctx context.Context) (left int) {
	for {
		o.mu.Lock()
		left, changed, failing := o.left(), o.changed, o.counts.Err != nil
		o.mu.Unlock()
		if left == 0 || failing {
			return left
		}
		timer := time.NewTimer(progress)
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

func (o *Queue) left() int {
	n := o.values.Len() + o.removals.Len()
	if o.current != nil {
		n++
	}
	return n
}

// End cancels the calls to the store and drops the queued items.
func (o *Queue) End() { o.end() }

// Counts returns the current statistics.
func (o *Queue) Counts() Counts {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := o.counts
	c.Waiting = o.left()
	if o.current != nil {
		if took := time.Since(o.since); took > callTime {
			c.Err = fmt.Errorf("the mirror is not responding: a call has not returned for %v", took.Round(time.Second))
		}
	}
	return c
}
