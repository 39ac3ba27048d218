// Package btrfs decides whether a database file on btrfs uses copy-on-write.
//
// With copy-on-write, every overwrite needs a new block, so nothing can be deleted on a full disk.
// Without it, btrfs keeps no checksums of the file. The database has its own, which is enough on one
// device. But on several devices, btrfs needs them to tell which mirror has missed a write.
package btrfs

import "os"

// noCopyOnWrite is FS_NOCOW_FL, the attribute that chattr calls C.
const noCopyOnWrite = 0x00800000

// A file is a file on btrfs.
type file interface {
	devices() (uint64, error) // of its file system
	attributes() (uint32, error)
	setAttributes(uint32) error
}

// Prepare disables copy-on-write for a new, still empty database file if its file system has one
// device. Otherwise it enables it, whatever the file has inherited from its directory. It does
// nothing on other file systems. After an error, f is an ordinary file, which works too.
func Prepare(f *os.File) {
	if b := onBtrfs(f); b != nil {
		prepare(b)
	}
}

func prepare(f file) {
	have, err := f.attributes()
	if err != nil {
		return
	}
	want := have &^ noCopyOnWrite
	if n, err := f.devices(); err == nil && n == 1 {
		want |= noCopyOnWrite
	}
	if want != have {
		_ = f.setAttributes(want)
	}
}

// Unprotected reports whether f is on btrfs with several devices, but has no checksums there. The
// attribute of a file with content cannot be changed, so only a new file can correct that.
func Unprotected(f *os.File) bool {
	b := onBtrfs(f)
	return b != nil && unprotected(b)
}

func unprotected(f file) bool {
	attributes, err := f.attributes()
	if err != nil || attributes&noCopyOnWrite == 0 {
		return false
	}
	n, err := f.devices()
	return err == nil && n > 1
}
