package unwritten

import (
	"errors"
	"math"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A span is the range [from, to) of a file's bytes.
type span struct{ from, to int64 }

// The ioctl FS_IOC_FIEMAP lists the extents of a file. These names and types mirror linux/fiemap.h.
const (
	ioctlFiemap     = 0xc020660b
	fiemapSync      = 0x1   // FIEMAP_FLAG_SYNC
	fiemapCache     = 0x4   // FIEMAP_FLAG_CACHE
	extentUnwritten = 0x800 // FIEMAP_EXTENT_UNWRITTEN
)

type fiemap struct {
	start, length uint64
	flags         uint32
	found, room   uint32
	_             uint32
	extents       [256]fiemapExtent
}

type fiemapExtent struct {
	logical, physical, length uint64
	_                         [2]uint64
	flags                     uint32
	_                         [3]uint32
}

// ioctl fills m with extents of f.
func (m *fiemap) ioctl(f *os.File) error {
	for {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), ioctlFiemap, uintptr(unsafe.Pointer(m)))
		switch errno {
		case 0:
			return nil
		case unix.EINTR:
		default:
			return os.NewSyscallError("fiemap", errno)
		}
	}
}

// onExt4 reports whether f is stored on ext4. An overlayfs does not name the file system below it,
// but xfs and btrfs reject a flag that ext4 accepts. On xfs, zeroing a range would give up its space.
func onExt4(f *os.File) bool {
	var fs unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &fs) != nil {
		return false
	}
	if fs.Type == unix.OVERLAYFS_SUPER_MAGIC {
		m := &fiemap{length: 1, flags: fiemapCache}
		return !errors.Is(m.ioctl(f), unix.EBADR)
	}
	return fs.Type == unix.EXT4_SUPER_MAGIC
}

// unwrittenExtents returns the unwritten extents of f in ascending order, or none if the system
// cannot list them. It first waits for pending writes, whose extents are still marked as unwritten.
func unwrittenExtents(f *os.File) ([]span, error) {
	var spans []span
	m := new(fiemap)
	for {
		m.length = math.MaxInt64
		m.flags = fiemapSync
		m.room = uint32(len(m.extents))
		if err := m.ioctl(f); unavailable(err) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		for _, e := range m.extents[:m.found] {
			m.start = e.logical + e.length
			if e.flags&extentUnwritten != 0 {
				spans = append(spans, span{int64(e.logical), int64(m.start)})
			}
		}
		if m.found < m.room {
			return spans, nil
		}
	}
}

// cachedParts returns the parts of the unwritten extents that are in the page cache. For lseek,
// those parts are data, and the others are holes.
func cachedParts(f *os.File, extents []span) ([]span, error) {
	var parts []span
	var data span // the first run of data that ends after the current offset
	for _, e := range extents {
		for at := e.from; at < e.to; {
			if data.to <= at {
				var err error
				if data, err = nextData(f, at); err != nil {
					return nil, err
				}
			}
			part := span{max(at, data.from), min(e.to, data.to)}
			if part.from >= part.to {
				break
			}
			parts = append(parts, part)
			at = part.to
		}
	}
	return parts, nil
}

// nextData returns the first run of data at or after an offset. If there is none, the result lies
// beyond the end of any file.
func nextData(f *os.File, at int64) (span, error) {
	from, err := f.Seek(at, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return span{math.MaxInt64, math.MaxInt64}, nil
	}
	if err != nil {
		return span{}, err
	}
	to, err := f.Seek(from, unix.SEEK_HOLE)
	if err == nil && to == from { // The page has just been evicted, but those after it may remain.
		return nextData(f, from)
	}
	return span{from, to}, err
}
