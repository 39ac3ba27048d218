package format

// WriteEvents reads the events of an encoded write, and skips its other parts. It is several times
// faster than StepWrite.Parse, which a checkpoint would call twice for each write.
type WriteEvents struct {
	Kind           uint32
	Schema, Number uint64
	Entry          Entry // the event that Next has read

	b    []byte
	at   int // beyond len(b) if the write is malformed
	left uint64
}

// uvarintAt returns the number at b[at:] and the index after it. The index is beyond len(b) if there
// is no such number.
func uvarintAt(b []byte, at int) (v uint64, next int) {
	for shift := 0; uint(at) < uint(len(b)); shift += 7 {
		c := b[at]
		if shift == 63 && c > 1 {
			break
		}
		at++
		if c < 0x80 {
			return v | uint64(c)<<(shift&63), at
		}
		v |= uint64(c&0x7f) << (shift & 63)
	}
	return 0, len(b) + 1
}

// skipBytes returns the index after the n bytes at b[at:], which is beyond len(b) if b is too short.
func skipBytes(b []byte, at int, n uint64) int { return at + int(min(n, uint64(len(b)+1-at))) }

// Begin starts to read b, a result of CutWrite.
func (w *WriteEvents) Begin(b []byte) {
	n, at := uvarintAt(b, 0)
	kind, at := uvarintAt(b, skipBytes(b, at, n))
	w.Schema, at = uvarintAt(b, at)
	w.Number, at = uvarintAt(b, at)
	pos, at := uvarintAt(b, at)
	expect, at := uvarintAt(b, at)
	added, at := uvarintAt(b, at)
	n, at = uvarintAt(b, at+16)
	for n, at = uvarintAt(b, skipBytes(b, at, n)); n > 0 && at <= len(b); n-- {
		_, at = uvarintAt(b, at)
	}
	w.left, w.at = uvarintAt(b, at)
	w.b = b
	w.Kind = uint32(kind)
	w.Entry.Seq = expect + added - w.left
	w.Entry.Pos = pos - w.left
}

// Next reads the next event, and reports whether there was one.
func (w *WriteEvents) Next() bool {
	if w.left == 0 {
		return false
	}
	time, at := uvarintAt(w.b, w.at)
	n, at := uvarintAt(w.b, at)
	if at > len(w.b) || n > uint64(len(w.b)-at) {
		w.at = len(w.b) + 1
		return false
	}
	e := &w.Entry
	w.left, w.at = w.left-1, at+int(n)
	e.Seq++
	e.Pos++
	e.Time = int64(time>>1) ^ -int64(time&1)
	e.Bytes = w.b[at:w.at]
	return true
}

// Err returns an error if the part of the write that has been read is malformed.
func (w *WriteEvents) Err() error {
	if w.at > len(w.b) {
		return errStep
	}
	return nil
}
