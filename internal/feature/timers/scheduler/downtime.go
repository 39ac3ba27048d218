package scheduler

import (
	"math"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Downtime holds the outages of a database: those that have ended, and the one in progress if the
// server is running but blocked, which means that it cannot store moves. Reading takes no lock. The
// zero value has no outages.
type Downtime struct {
	mu      sync.Mutex // held while current is replaced
	current atomic.Pointer[downtimeView]
}

// A downtimeView is an immutable state of a Downtime. Times are in Unix microseconds.
type downtimeView struct {
	ended     Outages
	blocked   bool
	from      int64 // when the outage in progress began
	unblocked int64 // when the server was last blocked or paused, if it is not blocked now
}

var noDowntime = downtimeView{unblocked: math.MinInt64}

func (d *Downtime) view() *downtimeView {
	if v := d.current.Load(); v != nil {
		return v
	}
	return &noDowntime
}

// Set replaces all outages.
func (d *Downtime) Set(ended Outages) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.current.Store(&downtimeView{ended: ended, unblocked: math.MinInt64})
}

// Block begins an outage, unless one is in progress.
func (d *Downtime) Block(now func() time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if v := d.view(); !v.blocked {
		d.current.Store(&downtimeView{ended: v.ended, blocked: true, from: now().UnixMicro()})
	}
}

// Unblock ends the outage in progress, and reports whether there was one.
func (d *Downtime) Unblock(now func() time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	v := d.view()
	if v.blocked {
		at := now().UnixMicro()
		d.current.Store(&downtimeView{ended: v.ended.Ended(Blocked, at, v.from), unblocked: at})
	}
	return v.blocked
}

// Paused adds an outage of the given length that ends now, as far as the one in progress does not
// cover it.
func (d *Downtime) Paused(length time.Duration, now func() time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	v := *d.view()
	to := now().UnixMicro()
	from := to - length.Microseconds()
	if v.blocked {
		to = v.from // A commit that the pause has interrupted looks slow.
	} else {
		v.unblocked = to
	}
	if from < to {
		v.ended = v.ended.Ended(Paused, to, from)
		d.current.Store(&v)
	}
}

// Blocked reports whether an outage is in progress.
func (d *Downtime) Blocked() bool { return d.view().blocked }

// BlockedSince reports whether the server has been blocked or paused at or after t.
func (d *Downtime) BlockedSince(t int64) bool {
	v := d.view()
	return v.blocked || v.unblocked >= t
}

// All returns the outages, with the one in progress ending now.
func (d *Downtime) All(now func() time.Time) Outages {
	v := d.view()
	if v.blocked {
		return v.ended.Ended(Blocked, now().UnixMicro(), v.from)
	}
	return v.ended
}

// Between returns the total length of the outages between two times. It calls now only while an
// outage is in progress. Inside AsOf, it omits what comes after the time passed to AsOf.
func (d *Downtime) Between(from, to int64, now func() time.Time) time.Duration {
	if r := rewound.Load(); r != nil && insideAsOf() {
		to = min(to, r.to)
		r.asked = true
	}
	v := d.view()
	sum := v.ended.Between(from, to)
	if v.blocked {
		sum += Outages{{v.from, now().UnixMicro(), Blocked}}.Between(from, to)
	}
	return duration(sum)
}

// A rewind is the state of an AsOf call. Only the goroutine of that call uses its fields.
type rewind struct {
	to    int64
	asked bool
}

// A stack shows only that a goroutine is inside some AsOf call, not for which database. Calls
// therefore take turns across the whole process.
var (
	rewinding sync.Mutex // held during AsOf
	rewound   atomic.Pointer[rewind]
)

// AsOf calls fn, for which Between ignores the outages after t. It reports whether fn called
// Between. Other goroutines are not affected. Calls may be nested.
//
// AsOf finds out how much of a deadline is due to later outages. Only the application's Timer knows
// that, and it asks for the downtime through a method that has no context. Between therefore
// recognizes the goroutine by its stack, which it inspects only while an AsOf call is running.
func AsOf(t int64, fn func()) (asked bool) {
	if !insideAsOf() {
		rewinding.Lock()
		defer rewinding.Unlock()
	}
	r := &rewind{to: t}
	defer rewound.Store(rewound.Swap(r))
	markAsOf(fn)
	return r.asked
}

//go:noinline
func markAsOf(fn func()) { fn() }

var markAsOfName = runtime.FuncForPC(reflect.ValueOf(markAsOf).Pointer()).Name()

// insideAsOf reports whether the calling goroutine is running the function of an AsOf call.
func insideAsOf() bool {
	pcs := make([]uintptr, 64)
	n := runtime.Callers(0, pcs)
	for n == len(pcs) {
		pcs = make([]uintptr, 4*len(pcs))
		n = runtime.Callers(0, pcs)
	}
	return slices.ContainsFunc(pcs[:n], func(pc uintptr) bool { return runtime.FuncForPC(pc-1).Name() == markAsOfName })
}
