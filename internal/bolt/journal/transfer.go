package journal

import "sync"

// transferred is the size of Transfer's writes. A buffer of this size is page-aligned, as direct
// I/O requires.
const transferred = 1 << 20

// transferBuffers lets the several transfers to a new journal share one buffer.
var transferBuffers = sync.Pool{New: func() any { return new([transferred]byte) }}

// transfer is the write buffer of Journal.Transfer. It holds consecutive records that are not
// written yet.
type transfer struct {
	j     *Journal
	first Place // location of the first record in b
	b     []byte
}

func (t *transfer) add(g *Group) error {
	j := t.j
	need := Span(g.Len())
	if need > j.ring.Segment {
		return ErrTooLarge
	}
	lsn, err := j.reserve(need)
	if err != nil {
		return err
	}
	at := j.segment*j.ring.Segment + j.fill
	p := Place{LSN: lsn, Offset: j.ring.base + at, Length: g.Len()}
	contiguous := p.Offset == t.first.Offset+int64(len(t.b))
	fits := int64(len(t.b))+need <= int64(cap(t.b))
	if !contiguous || !fits {
		if err := t.flush(); err != nil {
			return err
		}
		t.first = p
	}
	from := len(t.b)
	t.b = append(t.b, g.padded()...)
	j.ring.seal(t.b[from:from+unpaddedLen(p.Length)], lsn, at)
	j.fill += need
	j.mu.Lock()
	j.trackRecord(p)
	j.mu.Unlock()
	return nil
}

// flush writes the buffered records to the file, and syncs them.
func (t *transfer) flush() error {
	if len(t.b) == 0 {
		return nil
	}
	err := t.j.writeAndSync(t.b, t.first)
	t.b = t.b[:0]
	return err
}
