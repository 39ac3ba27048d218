package buckets

import "errors"

// absent reports whether t is one of the buckets that format 2 added, and the file lacks it. That is
// so in a file of format 1 until it is opened for writing. Such a bucket reads as an empty one.
func (t *Tree) absent() bool { return t.Number >= PositionsNumber && !t.there() }

// emptyCursor is the cursor of an absent bucket.
type emptyCursor struct{}

func (emptyCursor) Seek([]byte) (k, v []byte) { return nil, nil }
func (emptyCursor) Next() (k, v []byte)       { return nil, nil }
func (emptyCursor) Prev() (k, v []byte)       { return nil, nil }
func (emptyCursor) Last() (k, v []byte)       { return nil, nil }

// ErrNoSums is returned for a file whose checksums are missing, as they are in format 1. Opening a
// file for writing creates them.
var ErrNoSums = errors.New("the bucket checksums are missing")
