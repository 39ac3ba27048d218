package backup

import (
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// packed is a segment of the log that is not stored yet.
type packed struct {
	continuous.Segment
	header continuous.LogHeader
	body   []byte    // continuous.HeaderRoom bytes, and the encoded changes
	object []byte    // the encoded object to store
	began  time.Time // when the first change was committed
	size   int64     // the size that counts against Options.Memory
}

// add appends c, which must follow the changes in p.
func (p *packed) add(c *engine.Change) {
	h := &p.header
	at := continuous.StoredTime(c.Time)
	if len(p.body) == 0 {
		p.body = append(p.body, make([]byte, continuous.HeaderRoom)...)
		h.First = c.Number
		h.From = at
		p.began = c.Time
	}
	if at.Before(h.From) {
		h.From = at
	}
	h.Last = c.Number
	h.LSN = c.LSN
	h.Pos = c.Pos
	h.To = at
	p.body = continuous.AppendChange(p.body, c, at)
}

// skip removes the changes up to and including the given one.
func (p *packed) skip(change uint64) error {
	b := p.body[continuous.HeaderRoom:]
	for ; p.header.First <= min(change, p.header.Last); p.header.First++ {
		var err error
		if _, b, err = continuous.CutChange(b); err != nil {
			return err
		}
	}
	p.body = p.body[len(p.body)-len(b)-continuous.HeaderRoom:]
	return nil
}

// join appends the changes of next, which must follow the changes in p.
func (p *packed) join(next *packed) {
	if len(p.body) == 0 {
		p.body = append(p.body, next.body...)
		p.header = next.header
		return
	}
	h := &p.header
	h.Last = next.header.Last
	h.LSN = next.header.LSN
	h.Pos = next.header.Pos
	h.To = next.header.To
	if next.header.From.Before(h.From) {
		h.From = next.header.From
	}
	p.body = append(p.body, next.body[continuous.HeaderRoom:]...)
}

// encode encodes and compresses the segment into p.object. It is called after the last change has
// been added. A large segment means that the database is busy, so it is compressed with Snappy,
// which leaves more processor time for the writes than DEFLATE does.
func (p *packed) encode() error {
	if len(p.body) >= largeSegment {
		return p.encodeWith(continuous.CodecSnappy)
	}
	return p.encodeWith(continuous.CodecDeflate)
}

func (p *packed) encodeWith(codec byte) (err error) {
	h := &p.header
	p.Segment = continuous.Segment{First: h.First, Last: h.Last, Pos: h.Pos, From: h.From, To: h.To}
	p.object, err = continuous.EncodeSegment(h, p.body, codec)
	return err
}
