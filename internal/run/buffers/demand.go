package buffers

import "time"

// patience is how long a large buffer is kept after its latest large use.
const patience = time.Second

// A Demand decides whether a large buffer returns to a pool that serves uses of all sizes. Dropping
// it would make each large use grow a buffer again, and small uses would keep it alive forever.
type Demand struct{ needed time.Time }

// Justifies reports whether to keep a buffer of the given size, of which the latest use took used.
func (d *Demand) Justifies(size, used int) bool {
	if used >= size/8 {
		d.needed = time.Now()
		return true
	}
	return time.Since(d.needed) < patience
}
