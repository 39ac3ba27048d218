package engine

// Usage describes the contents of an engine's database and the space that they occupy.
//
// If nothing was committed while it was measured, Pages is the sum of FreePages, SystemPages and
// the Pages of all buckets.
type Usage struct {
	// Buckets lists all buckets, sorted by name.
	Buckets []Bucket
	// FileBytes is the size of the file, or 0 for an in-memory database. Any space beyond the
	// file's pages is reserved for growth.
	FileBytes int64
	// PageBytes is the page size. It is 0 if the database has no pages, and all page counts are
	// then 0 too.
	PageBytes int64
	// Pages is the number of pages in the file, both used and free.
	Pages int64
	// FreePages is the number of unused pages, including those still held by reads in progress.
	// They are reused before the file grows.
	FreePages int64
	// SystemPages is the number of pages used for the file's header, its list of buckets and its
	// list of free pages.
	SystemPages int64
	// Journal describes the data that is in the journal but not yet in a bucket.
	Journal JournalUsage
}

// Reserved returns the number of bytes at the end of the file that are not yet used for pages. The
// engine allocates this disk space in advance, for two reasons: to be sure that the journal's
// contents can be moved to the buckets, and to let deletes work on a full disk. Closing the file
// releases the space.
func (u *Usage) Reserved() int64 { return max(0, u.FileBytes-u.Pages*u.PageBytes) }

// Moved returns the measurement error in u, in bytes. Commits that happen while the buckets are
// being measured can cause pages to be missed or counted twice. The result is positive for missed
// pages, and negative for pages counted twice. The exact size of the file is the sum of Moved,
// Reserved and the size of all counted pages (those in the buckets, FreePages and SystemPages).
func (u *Usage) Moved() int64 {
	pages := u.Pages - u.FreePages - u.SystemPages
	for i := range u.Buckets {
		pages -= u.Buckets[i].Pages
	}
	return pages * u.PageBytes
}

// A Bucket describes the size of one bucket in a database.
type Bucket struct {
	Name       string // engine-specific
	Entries    int64  // number of keys
	KeyBytes   int64  // total size of the keys
	ValueBytes int64  // total size of the values as stored, compressed or not
	// Pages is the number of pages that the bucket occupies. It is 0 for a bucket so small that it
	// is stored inside the file's list of buckets.
	Pages int64
}

// JournalUsage describes the data that is in the journal (the write-ahead log) and has yet to be
// moved to the buckets by a checkpoint. The space that the journal itself occupies is reported as
// one of Usage.Buckets, whether the journal is full or empty.
type JournalUsage struct {
	Records int64 // number of events
	Bytes   int64 // uncompressed size of the writes, including their events, snapshots and heads
}
