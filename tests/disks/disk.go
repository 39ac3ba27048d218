//go:build linux

package main

import (
	"bytes"
	"encoding/binary"
	"io"
	"maps"
	"os"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	block     = 4096
	diskBytes = 1 << 30
)

// An image maps block numbers to contents, which are never modified. A missing block is zero.
type image map[int64][]byte

var zeroBlock = make([]byte, block)

// write stores the blocks of r for which keep returns true.
func (m image) write(r *request, keep func() bool) {
	for i := range int64(len(r.data) / block) {
		content := r.data[i*block:][:block]
		switch {
		case !keep():
		case bytes.Equal(content, zeroBlock):
			delete(m, r.at+i)
		default:
			m[r.at+i] = content
		}
	}
}

func always() bool { return true }

// A request is a write, or a flush if it has no data.
type request struct {
	at     int64 // number of the first block
	data   []byte
	forced bool  // the write is durable without a flush (FUA)
	ledger int64 // length of the ledger just before the request was answered
}

func (r *request) isFlush() bool { return r.data == nil }

// startsWithPage reports whether r begins with the header of a branch page, a leaf page or a free
// list of bbolt.
func (r *request) startsWithPage() bool {
	if r.isFlush() {
		return false
	}
	id := binary.NativeEndian.Uint64(r.data)
	flags := binary.NativeEndian.Uint16(r.data[8:])
	return id >= 2 && id < diskBytes/block && (flags == 0x01 || flags == 0x02 || flags == 0x10)
}

// switches make the first disk fail. All processes share them, through a mapped file.
type switches struct {
	writes atomic.Int64 // this many writes and flushes fail
	pages  atomic.Int64 // if positive, the next write of at least this many pages of bbolt fails
	spared atomic.Int64 // this many writes that match pages succeed first
	reads  atomic.Bool  // all reads fail
	clone  atomic.Bool  // the second disk becomes a copy of the first at its next request
}

var faults = sync.OnceValue(func() *switches {
	f := get(os.OpenFile("/tmp/switches", os.O_CREATE|os.O_RDWR, 0o600))
	must(f.Truncate(block))
	shared := get(unix.Mmap(int(f.Fd()), 0, block, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED))
	return (*switches)(unsafe.Pointer(&shared[0]))
})

// fails reports whether a write or a flush must fail, and counts it if so.
func (s *switches) fails(r *request) bool {
	if s.writes.Load() > 0 {
		s.writes.Add(-1)
		return true
	}
	least := s.pages.Load()
	matches := least > 0 && int64(len(r.data)) >= least*block && r.startsWithPage()
	if !matches || s.spared.Add(-1) >= 0 {
		return false
	}
	s.pages.Store(0)
	return true
}

// A disk serves a block device from memory, with the kernel's NBD protocol over a socket pair. It
// declares a write cache, so the file system sends it flushes.
type disk struct {
	device *os.File
	first  *disk // nil for the first disk itself

	mu        sync.Mutex
	blocks    image
	recording bool
	recorded  []request
}

// These constants are from linux/nbd.h.
const (
	nbdSetSocket    = 0xab00
	nbdSetBlockSize = 0xab01
	nbdRun          = 0xab03
	nbdSetBlocks    = 0xab07
	nbdSetFlags     = 0xab0a
	nbdFlags        = 1 | 4 | 8 // has flags, takes flushes, takes FUA
	nbdRead         = 0
	nbdWrite        = 1
	nbdReplyMagic   = 0x67446698
)

func newDisk(path string, first *disk) *disk {
	d := &disk{device: get(os.OpenFile(path, os.O_RDWR, 0)), first: first, blocks: image{}}
	pair := get(unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))
	for _, end := range pair {
		must(unix.SetsockoptInt(end, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 4<<20))
	}
	go func() {
		fd := int(d.device.Fd())
		must(unix.IoctlSetInt(fd, nbdSetBlockSize, block))
		must(unix.IoctlSetInt(fd, nbdSetBlocks, diskBytes/block))
		must(unix.IoctlSetInt(fd, nbdSetFlags, nbdFlags))
		must(unix.IoctlSetInt(fd, nbdSetSocket, pair[0]))
		must(unix.IoctlSetInt(fd, nbdRun, 0))
	}()
	go d.serve(os.NewFile(uintptr(pair[1]), path))
	for get(d.device.Seek(0, io.SeekEnd)) == 0 {
		time.Sleep(10 * time.Millisecond)
	}
	return d
}

// insert replaces the contents of the disk, which must not be mounted.
func (d *disk) insert(m image) {
	must(unix.IoctlSetInt(int(d.device.Fd()), unix.BLKFLSBUF, 0))
	d.mu.Lock()
	defer d.mu.Unlock()
	d.blocks = m
}

// record returns the writes and flushes that the disk receives while fn runs.
func (d *disk) record(fn func()) []request {
	d.mu.Lock()
	d.recording = true
	d.recorded = nil
	d.mu.Unlock()
	fn()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.recording = false
	return d.recorded
}

func (d *disk) serve(conn *os.File) {
	be := binary.BigEndian
	head := make([]byte, 28) // magic 4, flags 2, command 2, handle 8, offset 8, length 4
	for {
		get(io.ReadFull(conn, head))
		command := be.Uint16(head[6:])
		length := int64(be.Uint32(head[24:]))
		r := request{at: int64(be.Uint64(head[16:])) / block, forced: be.Uint16(head[4:])&1 != 0}
		if command == nbdWrite {
			r.data = make([]byte, length)
			get(io.ReadFull(conn, r.data))
		}
		var content [][]byte
		var errno unix.Errno
		if command == nbdRead {
			content, errno = d.read(r.at, length/block)
		} else {
			errno = d.write(r)
		}
		reply := be.AppendUint32(be.AppendUint32(nil, nbdReplyMagic), uint32(errno))
		reply = append(reply, head[8:16]...)
		n := get(unix.Writev(int(conn.Fd()), append([][]byte{reply}, content...)))
		expect(n == len(reply)+len(content)*block, "the reply was cut short")
	}
}

func (d *disk) read(at, blocks int64) ([][]byte, unix.Errno) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.first == nil && faults().reads.Load() {
		return nil, unix.EIO
	}
	if d.first != nil && faults().clone.Swap(false) {
		d.first.mu.Lock()
		d.blocks = maps.Clone(d.first.blocks)
		d.first.mu.Unlock()
	}
	content := make([][]byte, blocks)
	for i := range blocks {
		content[i] = d.blocks[at+i]
		if content[i] == nil {
			content[i] = zeroBlock
		}
	}
	return content, 0
}

func (d *disk) write(r request) unix.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.first == nil && faults().fails(&r) {
		return unix.EIO
	}
	d.blocks.write(&r, always)
	if d.recording {
		if r.forced || r.isFlush() {
			time.Sleep(time.Millisecond) // The workload gets a chance to acknowledge too early.
		}
		r.ledger = get(os.Stat(ledgerPath)).Size()
		d.recorded = append(d.recorded, r)
	}
	return 0
}
