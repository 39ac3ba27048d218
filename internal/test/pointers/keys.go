package pointers

import (
	"bytes"
	"encoding/binary"
)

// A BranchKey is a key in a branch page, and its offset in the file.
type BranchKey struct {
	Key []byte
	At  int
}

// BranchKeys returns the keys in the branch pages of a file that have the given length and prefix.
func (f *File) BranchKeys(length int, prefix []byte) (all []BranchKey) {
	ne := binary.NativeEndian
	page := int(ne.Uint32(f.Bytes[24:])) // from the first meta page
	for _, p := range f.Pointers {
		if inBranch := ne.Uint16(f.Bytes[int(p.Above[len(p.Above)-1])*page+8:]) == 1; !inBranch {
			continue
		}
		element := p.At - 8
		at := element + int(ne.Uint32(f.Bytes[element:]))
		key := f.Bytes[at:][:ne.Uint32(f.Bytes[element+4:])]
		if len(key) == length && bytes.HasPrefix(key, prefix) {
			all = append(all, BranchKey{key, at})
		}
	}
	return all
}
