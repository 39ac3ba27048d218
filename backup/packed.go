package backup

import (
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// packed is a segment of the log that is not stored yet.
type packed struct {
	segment
	head   logHead
	body   []byte    // headRoom bytes, and the encoded changes
	object []byte    // the encoded object to store
	began  time.Time // when the first change was committed
	size   int64     // the size that counts against Options.Memory
}

// add appends c, which must follow the changes in p.
func (p *packed) add(c *engine.Change) {
	h, at := &p.head, storedTime(c.Time)
	if len(p.body) == 0 {
		p.body = append(p.body, make([]byte, headRoom)...)
		h.First, h.From, p.began = c.Number, at, c.Time
	}
	if at.Before(h.From) {
		h.From = at
	}
	h.Last, h.LSN, h.Pos, h.To = c.Number, c.LSN, c.Pos, at
	p.body = appendChange(p.body, c, at)
}

// skip removes the changes up to and including the given one.
func (p *packed) skip(change uint64) error {
	b := p.body[headRoom:]
	for ; p.head.First <= min(change, p.head.Last); p.head.First++ {
		var err error
		if _, b, err = cutChange(b); err != nil {
			return err
		}
	}
	p.body = p.body[len(p.body)-len(b)-headRoom:]
	return nil
}

// join appends the changes of next, which must follow the changes in p.
func (p *packed) join(next *packed) {
	if len(p.body) == 0 {
		p.body, p.head = append(p.body, next.body...), next.head
		return
	}
	h := &p.head
	h.Last, h.LSN, h.Pos, h.To = next.head.Last, next.head.LSN, next.head.Pos, next.head.To
	if next.head.From.Before(h.From) {
		h.From = next.head.From
	}
	p.body = append(p.body, next.body[headRoom:]...)
}

// seal encodes and compresses the segment into p.object. It is called after the last change has
// been added. A large segment means that the database is busy, so it is compressed with Snappy,
// which leaves more processor time for the writes than DEFLATE does.
func (p *packed) seal() error {
	if len(p.body) >= largeSegment {
		return p.sealWith(codecSnappy)
	}
	return p.sealWith(codecDeflate)
}

func (p *packed) sealWith(codec byte) (err error) {
	h := &p.head
	p.segment = segment{h.First, h.Last, h.Pos, h.From, h.To}
	p.object, err = encodeSegment(h, p.body, codec)
	return err
}
