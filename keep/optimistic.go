package keep

import (
	"errors"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// An outcome is the result of one write. It is guarded by registry.mu.
type outcome struct {
	ack    *savepoint.Ack // has the result, if the caller did not wait for it
	result result
}

type result uint8

const (
	unknown result = iota
	stored
	failed
	inDoubt
)

func resultOf(err error) result {
	switch {
	case err == nil:
		return stored
	case errors.Is(err, savepoint.ErrInDoubt):
		return inDoubt
	}
	return failed
}

func (o *outcome) get() result {
	if o.ack == nil {
		return o.result
	}
	if done, err := bridge.PeekAck(o.ack); done {
		o.ack, o.result = nil, resultOf(err)
	}
	return o.result
}

// An optimistic value is updated by the writes to one game. A change applies as soon as its write
// is queued, as it does for the stored game, and is rolled back if the write fails.
type optimistic[V any] struct {
	durable V
	pending []change[V] // oldest first
}

type change[V any] struct {
	value V
	by    *outcome
}

func (o *optimistic[V]) add(value V, by *outcome) {
	o.dropResolved()
	o.pending = append(o.pending, change[V]{value, by})
}

// latest returns the value after the latest write that is not known to have failed.
func (o *optimistic[V]) latest() V { return *o.last() }

// last is like latest, but returns a pointer, which is valid until the next call of a method.
func (o *optimistic[V]) last() *V {
	o.dropResolved()
	for i, c := range slices.Backward(o.pending) {
		if c.by.get() != failed {
			return &o.pending[i].value
		}
	}
	return &o.durable
}

// earlier returns the values that apply if pending writes turn out to have failed, latest first.
func (o *optimistic[V]) earlier() (values []V) {
	for _, c := range slices.Backward(o.pending) {
		if result := c.by.get(); result == stored {
			return append(values, c.value)[1:]
		} else if result != failed {
			values = append(values, c.value)
		}
	}
	return append(values, o.durable)[1:]
}

// dropResolved removes the oldest changes as far as their results are known. A change that is in
// doubt stays until a later one is stored.
func (o *optimistic[V]) dropResolved() {
	done := 0
	for i := 0; i < len(o.pending); i++ {
		c := o.pending[i]
		if result := c.by.get(); result == unknown {
			break
		} else if result == stored {
			o.durable, done = c.value, i+1
		} else if result == failed && done == i {
			done++
		}
	}
	o.pending = slices.Delete(o.pending, 0, done)
}
