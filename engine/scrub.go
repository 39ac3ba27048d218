package engine

import "context"

// A Scrubber is an Engine that can gradually read everything it stores from disk, so that
// corruption is found while backups still contain the intact data.
type Scrubber interface {
	// Scrub reads every page and value, bypassing the operating system's caches where possible. It
	// verifies them against their own checksums and against the running checksums that every write
	// updates. It reads a few pages at a time, and a write waits for at most one such read. If ctx
	// is done or Pass.Rest returns an error, Scrub returns that error and a report on the part that
	// it has read.
	Scrub(ctx context.Context, p Pass) (CheckReport, error)
}

// A Pass configures one run of Scrub.
type Pass struct {
	// From is a place that an earlier scrub passed to Rest, or "" for the beginning. The scrub
	// resumes near that place. It may start earlier if that is necessary to compare checksums.
	From string
	// Rest is called after each chunk, with no locks held. It receives the place reached and the
	// number of bytes read since the previous call. It may sleep.
	Rest func(place string, read int64) error
	// Found is called with each corrupt value and its stored bytes, which are borrowed.
	// Damage.Machine is "" if the value belongs to no machine, or if an entire page is corrupt;
	// Damage.Why then identifies it.
	Found func(d *Damage, stored []byte)
}
