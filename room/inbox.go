package room

import (
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint"
)

// The limits on the inputs of one tick.
const (
	maxOfPlayer = 16
	maxInputs   = 4096
)

var errFlood = fmt.Errorf("room: a tick takes %d inputs, and %d from one player: %w", maxInputs, maxOfPlayer, savepoint.ErrBusy)

// An inbox holds the inputs for the next tick.
type inbox[I any] struct {
	mu     sync.Mutex
	inputs []Input[I]
	counts map[string]int // by player
	taken  []Input[I]     // the latest result of take, whose memory is used again
	closed bool
}

func (b *inbox[I]) add(in Input[I]) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return errClosed
	}
	if b.counts[in.Player] == maxOfPlayer || len(b.inputs) == maxInputs {
		return errFlood
	}
	if b.counts == nil {
		b.counts = map[string]int{}
	}
	b.counts[in.Player]++
	b.inputs = append(b.inputs, in)
	return nil
}

// take empties the inbox. The result is valid until the next call.
func (b *inbox[I]) take() []Input[I] {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.taken)
	b.taken, b.inputs = b.inputs, b.taken[:0]
	clear(b.counts)
	return b.taken
}

// close makes add fail from now on, and reports whether inputs are waiting.
func (b *inbox[I]) close() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	return len(b.inputs) > 0
}

// choices yields the inputs with which to try a tick: all of them, then all but those of one player
// for each player in turn, and then none.
func choices[I any](inputs []Input[I]) iter.Seq[[]Input[I]] {
	return func(yield func([]Input[I]) bool) {
		if !yield(append([]Input[I](nil), inputs...)) { // Game.Tick may keep or change them.
			return
		}
		tried := map[string]bool{}
		for _, suspect := range inputs {
			if tried[suspect.Player] {
				continue
			}
			tried[suspect.Player] = true
			if !yield(slices.DeleteFunc(slices.Clone(inputs), func(in Input[I]) bool { return in.Player == suspect.Player })) {
				return
			}
		}
		yield(nil)
	}
}
