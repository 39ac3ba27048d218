package memtable

import (
	"bytes"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/bolt/system"
)

// An arena holds the memtable's groups in memory outside the Go heap. On the heap they would cost
// more: the garbage collector lets the heap grow to twice the live data, and would free a group
// only some time after a checkpoint has stored it.
//
// The bytes must not be read after free has been called: they may belong to later groups, or the
// read may crash the process. A reader must therefore hold one of these:
//   - the memtable's lock;
//   - a reference to the memtable generation that owns the arena;
//   - a lock that prevents Table.Release and Table.Reset, which drop generations.
type arena struct {
	kept   *arenaPieces
	pieces [][]byte
	left   []byte   // the unused part of the latest piece
	ready  int      // number of bytes of left that are already faulted in
	long   [][]byte // large values, each in its own mapping
}

// arenaPiece is the size of the pieces of memory that an arena allocates. It is deliberately
// smaller than a Linux huge page. Pieces of 2 MiB cause fewer page faults, but the kernel took up
// to 50 ms to find a huge page, which blocked the committer and all readers.
const arenaPiece = 1 << 20

// provideChunk is the number of bytes of an arena piece that are faulted in at a time. It is only a
// fraction of a piece, so that a database with few writes does not use the memory of an entire
// piece.
const provideChunk = arenaPiece / 8

// copy returns a copy of b that is valid until free. If b is longer than a piece, the copy is on
// the heap.
func (a *arena) copy(b []byte) []byte {
	if len(b) > arenaPiece {
		return bytes.Clone(b)
	}
	if len(b) > arenaPiece/8 {
		own, err := system.MapZeros(len(b))
		if err != nil { // the operating system limits the number of mappings
			return bytes.Clone(b)
		}
		a.long = append(a.long, own)
		system.PrefaultZeros(own)
		copy(own, b)
		return own
	}
	if len(b) > len(a.left) {
		a.left = a.kept.take()
		if a.left == nil {
			return bytes.Clone(b)
		}
		a.pieces = append(a.pieces, a.left)
		a.ready = 0
	}
	for ; a.ready < len(b); a.ready += provideChunk {
		system.PrefaultZeros(a.left[a.ready:][:provideChunk])
	}
	n := copy(a.left, b)
	b = a.left[:n:n]
	a.left = a.left[n:]
	a.ready -= n
	return b
}

func (a *arena) free() {
	a.kept.put(a.pieces)
	for _, own := range a.long {
		system.UnmapZeros(own)
	}
	*a = arena{kept: a.kept}
}

// arenaPieces is a pool of arena pieces. Reusing them saves the committer from waiting while new
// memory is faulted in page by page. Pieces that stay unused for keptFor are returned to the
// operating system.
type arenaPieces struct {
	mu     sync.Mutex
	free   [][]byte
	expiry *time.Timer
}

const keptFor = 10 * time.Second

// take returns a piece, or nil if none can be allocated.
func (p *arenaPieces) take() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.free); n > 0 {
		piece := p.free[n-1]
		p.free = p.free[:n-1]
		return piece
	}
	piece, err := system.MapZeros(arenaPiece)
	if err != nil {
		return nil
	}
	return piece
}

func (p *arenaPieces) put(pieces [][]byte) {
	if len(pieces) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free = append(p.free, pieces...)
	if p.expiry == nil {
		p.expiry = time.AfterFunc(keptFor, p.drop)
	}
	p.expiry.Reset(keptFor)
}

// drop returns the free pieces to the operating system.
func (p *arenaPieces) drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, piece := range p.free {
		system.UnmapZeros(piece)
	}
	p.free = nil
}
