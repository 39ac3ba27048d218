package btrfs

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
)

// fake is a file on a file system with count devices. If count is 0, their number is unknown.
type fake struct {
	count uint64
	flags uint32
}

func (f *fake) devices() (uint64, error) {
	if f.count == 0 {
		return 0, errors.ErrUnsupported
	}
	return f.count, nil
}

func (f *fake) attributes() (uint32, error) { return f.flags, nil }

func (f *fake) setAttributes(flags uint32) error {
	f.flags = flags
	return nil
}

func TestPrepare(t *testing.T) {
	const noAccessTime = 0x80
	for _, inherited := range []uint32{0, noCopyOnWrite} {
		for devices, want := range map[uint64]uint32{0: 0, 1: noCopyOnWrite, 2: 0, 5: 0} {
			f := &fake{count: devices, flags: inherited | noAccessTime}
			assert.Equal(t, inherited != 0 && devices > 1, unprotected(f), "%d devices, inherited %#x", devices, inherited)
			prepare(f)
			assert.Equal(t, want|noAccessTime, f.flags, "%d devices, inherited %#x", devices, inherited)
			assert.False(t, unprotected(f))
		}
	}
}
