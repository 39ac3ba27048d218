// Package unwritten repairs a file's page cache after a failed write on ext4.
//
// ext4 marks blocks that are allocated but have never been written as an unwritten extent, which
// reads as zeros. It removes that mark after the first write. If that write fails, Linux 6.12 keeps
// the mark, but treats the cached page as written. Later writes to the page and their syncs then
// succeed, yet the mark stays. The data is lost when the page leaves the cache.
//
// The page outlives the process that saw the error, and nothing in the file records the error. The
// next process must therefore call [Reset] before it writes.
package unwritten

import "errors"

// ErrDropped means that Reset has removed data from the page cache, and could not write it again.
var ErrDropped = errors.New("data that was only in the page cache is lost")

// A Report describes what Reset did.
type Report struct {
	Dropped   int64 // bytes of unwritten extents that were removed from the page cache
	Rewritten int64 // the part of Dropped that was written again, because it was not all zeros
}
