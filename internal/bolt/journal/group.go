package journal

import "slices"

// groupCap is the initial capacity of a Group. It is large enough that the runtime allocates entire
// pages, so the buffer is page-aligned.
const groupCap = 64 << 10

// Group is the payload of one record, built directly in the buffer that is written to the file. The
// zero value is empty and ready for use. With two Groups, one can be built while the other is
// written, and nothing is allocated once they have grown.
//
// A Group is not safe for concurrent use, and must not be used while it is being appended. Append
// never changes its payload, whatever it returns.
type Group struct {
	b []byte // the record: the payload split into blocks, with space for the header and stamps
	n int    // length of the payload
}

// Reset empties g and keeps its memory.
func (g *Group) Reset() {
	g.init()
	g.b = g.b[:headerSize]
	g.n = 0
}

// Len returns the length of the payload.
func (g *Group) Len() int { return g.n }

// AppendTo appends the payload to dst.
func (g *Group) AppendTo(dst []byte) []byte {
	dst = slices.Grow(dst, g.n)
	return append(dst, gather(dst[len(dst):len(dst)+g.n], g.b, g.n)...)
}

// Write appends p to the payload. It never fails.
func (g *Group) Write(p []byte) (int, error) {
	g.init()
	g.n += len(p)
	for rest := p; len(rest) > 0; {
		if len(g.b)%Align == 0 {
			g.b = append(g.b, make([]byte, stampSize)...)
		}
		n := min(len(rest), Align-len(g.b)%Align)
		g.b = append(g.b, rest[:n]...)
		rest = rest[n:]
	}
	return len(p), nil
}

// Build extends the payload without an intermediate buffer. It calls fill, which must append the
// new bytes to dst and return the result. fill must not change the bytes that dst already holds.
func (g *Group) Build(fill func(dst []byte) []byte) {
	g.init()
	b := fill(g.b)
	if len(b) < len(g.b) {
		panic("journal: the function passed to Build shortened the buffer, but may only append to it")
	}
	// The new bytes are contiguous. Spread them out to leave room for stamps, last ones first.
	from := len(g.b)
	n := g.n + len(b) - len(g.b)
	b = slices.Grow(b, unpaddedLen(n)-len(b))[:unpaddedLen(n)]
	for end := n; end > g.n; {
		start := 0
		if end > firstPayload {
			start = firstPayload + (end-firstPayload-1)/laterPayload*laterPayload
		}
		start = max(start, g.n)
		copy(b[unpaddedLen(start+1)-1:unpaddedLen(end)], b[from+start-g.n:from+end-g.n])
		end = start
	}
	g.b = b
	g.n = n
}

func (g *Group) init() {
	if g.b == nil {
		g.b = make([]byte, headerSize, groupCap)
	}
}

// padded returns the record followed by zeros up to a multiple of Align.
func (g *Group) padded() []byte {
	g.init()
	n := len(g.b)
	want := int(Span(g.n))
	if cap(g.b) < want {
		g.b = slices.Grow(g.b, want-n)
	}
	b := g.b[:want]
	clear(b[n:])
	return b
}
