package engine

import "context"

// Scrubber is an Engine that can read all that it stores from its disk, little by little, so that damage is found while backups
// still have the good bytes.
type Scrubber interface {
	// Scrub reads each page and each value, past the caches of the system where the system allows it, and compares them with their
	// checksums and with the sums that every write keeps. It reads some pages at a time, so that no write waits for longer
	// than that takes. A ctx that ends, ends it with its error, and so does an error of Pass.Rest. The report is that of the
	// part that was read.
	Scrub(ctx context.Context, p Pass) (CheckReport, error)
}

// Pass is how a Scrub goes over the store.
type Pass struct {
	// From is a place that an earlier scrub passed to Rest, or "" for the beginning. The scrub
	// continues at about that place. It may start earlier, if it needs to in order to compare sums.
	From string
	// Rest is called after each piece, outside of all locks, with the place that was reached and the bytes that were read since the last
	// call. It may sleep.
	Rest func(place string, read int64) error
	// Found is called with each damaged value and its bytes, which are borrowed. Machine is "" where the value belongs to none, or where
	// a whole page is damaged: then Why says which.
	Found func(d *Damage, stored []byte)
}
