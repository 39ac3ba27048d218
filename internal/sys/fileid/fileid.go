// Package fileid distinguishes a file from a copy of it, and reports how it is mounted and may be
// accessed.
//
// File systems reuse the inode numbers of removed files; ext4 often does so for the very next file.
// An inode number therefore identifies a file only in combination with the file's creation time.
package fileid

import "os"

// ID identifies a file independently of its name and contents. A field is 0 if the system does not
// report it.
type ID struct {
	Number uint64 // inode number
	Born   uint64 // creation time, in Unix nanoseconds
}

// Of returns the ID of an open file, or the zero ID if f is nil.
func Of(f *os.File) ID {
	if f == nil {
		return ID{}
	}
	return of(f)
}

// At returns the ID of the file at path. It avoids opening the file where possible, because other
// processes may be watching for opens.
func At(path string) ID { return at(path) }

// Is reports whether the two IDs identify the same file, and whether the answer is certain.
func (id ID) Is(other ID) (same, known bool) {
	switch {
	case id.Number != 0 && other.Number != 0 && id.Number != other.Number, id.Born != 0 && other.Born != 0 && id.Born != other.Born:
		return false, true
	case id.Number == 0 || other.Number == 0 || id.Born == 0 || other.Born == 0:
		return false, false
	}
	return true, true
}
