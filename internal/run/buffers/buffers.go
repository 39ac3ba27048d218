// Package buffers recycles byte slices that are kept for a long time. Unlike a single sync.Pool, it
// returns a slice that is at most an eighth larger than needed, so that a cache of them wastes little.
package buffers

import (
	"math/bits"
	"sync"
)

const (
	smallest = 128 // a smaller slice is cheaper to allocate
	largest  = 1 << 30
)

// pools holds a *[]byte for each free slice, by class.
var pools [24 * 8]sync.Pool

// holders holds the *[]byte that Get has emptied, so that Put need not allocate.
var holders = sync.Pool{New: func() any { return new([]byte) }}

// classOf returns the index in pools and the capacity for a size. There are eight classes for each
// power of two.
func classOf(size int) (class, capacity int) {
	shift := bits.Len(uint(size-1)) - 4
	steps := (size-1)>>shift + 1 // 9 to 16
	return (shift-3)*8 + steps - 9, steps << shift
}

// Get returns an empty slice with room for size bytes.
func Get(size int) []byte {
	if size < smallest || size > largest {
		return make([]byte, 0, size)
	}
	class, capacity := classOf(size)
	if holder, ok := pools[class].Get().(*[]byte); ok {
		b := (*holder)[:0]
		*holder = nil
		holders.Put(holder)
		return b
	}
	return make([]byte, 0, capacity)
}

// Put lets Get return the memory of b. Nothing may refer to that memory afterward.
func Put(b []byte) {
	if cap(b) < smallest || cap(b) > largest {
		return
	}
	if class, capacity := classOf(cap(b)); capacity == cap(b) {
		holder := holders.Get().(*[]byte)
		*holder = b
		pools[class].Put(holder)
	}
}
