package engine

// A Pass configures one run of Scrub.
type Pass struct {
	// From tells the scrub where to start. It is "" for the beginning of the database. To resume an
	// earlier scrub, set From to a place that the earlier scrub passed to the callback Rest. The
	// new scrub may start before that place if it needs the earlier data to compare checksums.
	From string
	// Rest is called after each chunk that the scrub reads, with no locks held. It may sleep to
	// slow the scrub down. The first argument, place, identifies how far the scrub has progressed;
	// set Pass.From to that string to resume the scrub later. The second argument, read, is the
	// number of bytes read since the previous call.
	Rest func(place string, read int64) error
	// Found is called for each corrupt value, with the value's stored bytes. The bytes are valid
	// only until Found returns. d.Machine is "" if the value belongs to no machine, or if an entire
	// page is corrupt. In those cases, d.Why says which value or page is corrupt.
	Found func(d *Damage, stored []byte)
}
