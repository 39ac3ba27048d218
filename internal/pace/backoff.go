package pace

import (
	"cmp"
	"context"
	"time"
)

// A Backoff yields the growing pauses between attempts at something that keeps failing. It is not
// safe for concurrent use.
type Backoff struct {
	First  time.Duration // the first pause
	Max    time.Duration // the longest pause; it may be changed between calls
	Factor int           // how many times longer each pause is than the one before; 0 means 2

	Last time.Duration // the latest pause, or 0 if there has been none
}

// Next returns the next pause.
func (b *Backoff) Next() time.Duration {
	grown := b.Last * time.Duration(cmp.Or(b.Factor, 2))
	b.Last = min(max(b.First, grown), b.Max)
	return b.Last
}

// Rest calls [Rest] with the next pause.
func (b *Backoff) Rest(ctx context.Context) error { return Rest(ctx, b.Next()) }

// Reset makes the pauses start again at First.
func (b *Backoff) Reset() { b.Last = 0 }
