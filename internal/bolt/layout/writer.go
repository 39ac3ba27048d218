package layout

import (
	"bytes"
	"runtime"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// A Writer puts values into the buckets of one write transaction. bbolt copies each key, but
// keeps a reference to each value until the transaction ends. Values are therefore built in one
// shared buffer, the arena, which the next transaction reuses.
type Writer struct {
	NoCompression bool
	Tx            *buckets.Tx

	values  []byte // the arena
	Payload []byte // scratch space for the next payload to encode
	scratch []byte // scratch space for compression
	Key     []byte
	keys    [][]byte // scratch space for remove
	part    [format.HeadPartLen]byte
	stored  uint // number of values stored
}

// MaxKept is the size of the largest buffer that is kept for reuse.
var MaxKept = threshold.New("bolt.maxKept", 1<<20, 256)

// End drops the transaction, and buffers that have become too large to keep.
func (w *Writer) End() {
	clear(w.keys)
	w.Tx = nil
	w.keys = w.keys[:0]
	w.values = w.values[:0]
	w.DropBuffers(MaxKept)
}

// DropBuffers drops the buffers that are larger than limit.
func (w *Writer) DropBuffers(limit int) {
	for _, b := range []*[]byte{&w.values, &w.Payload, &w.scratch} {
		if cap(*b) > limit {
			*b = nil
		}
	}
}

// Put stores a payload. It is compressed if that makes it shorter, and split into pieces if it
// exceeds the maximum size of a value.
func (w *Writer) Put(t *buckets.Tree, h format.Header, payload []byte) error {
	return w.PutEncoded(t, h, w.Encode(&h, payload))
}

// Encode compresses a payload if that makes it shorter.
// It sets the header's length and codec. The result may be in w.scratch.
func (w *Writer) Encode(h *format.Header, payload []byte) []byte {
	h.Raw = uint32(len(payload))
	h.Codec = format.Raw
	if !w.NoCompression {
		payload, h.Codec, w.scratch = format.Encode(w.scratch, payload)
	}
	return payload
}

// StoredLen returns the stored length of an encoded payload.
func (w *Writer) StoredLen(payload []byte) int {
	if w.Tx.Cipher() == nil {
		return len(payload)
	}
	return len(payload) + format.SealedLen
}

// PutEncoded stores a payload that encode returned.
func (w *Writer) PutEncoded(t *buckets.Tree, h format.Header, payload []byte) error {
	if s := w.Tx.Cipher(); s != nil {
		payload = s.Seal(&h, payload, nil)
	}
	cutter := format.Cut(h, payload)
	for {
		w.reserve(format.LongestValue)
		value, piece, ok := cutter.Next(w.values[len(w.values):])
		if !ok {
			return nil
		}
		w.Key = buckets.AppendPieceKey(w.Key[:0], h.Number, h.Seq, piece)
		if err := t.Put(w.Key, w.keep(value)); err != nil {
			return err
		}
	}
}

// PutHead stores the head of a machine.
func (w *Writer) PutHead(machine string, h *Head) error {
	w.Key = append(w.Key[:0], machine...)
	w.reserve(format.HeaderLen + format.HeadPartLen + len(h.Bytes) + format.SealedLen)
	value := h.Append(w.values[len(w.values):], w.Key, &w.part, w.Tx.Cipher())
	return w.Tx.Machines.Put(w.Key, w.keep(value))
}

// RemoveHead removes the head of a machine.
func (w *Writer) RemoveHead(machine string) error {
	w.Key = append(w.Key[:0], machine...)
	return w.Tx.Machines.Remove(w.Key)
}

// PutNumber stores the mapping from a machine's number to its key.
func (w *Writer) PutNumber(number uint64, machine string) error {
	w.Key = buckets.AppendNumberKey(w.Key[:0], number)
	w.reserve(format.HeaderLen + len(machine))
	h := format.Header{Type: format.TypeNumber, Number: number, Raw: uint32(len(machine))}
	value := format.AppendValue(w.values[len(w.values):], &h, []byte(machine), nil)
	return w.Tx.Numbers.Put(w.Key, w.keep(value))
}

// PutCounters stores the counters of the file.
func (w *Writer) PutCounters(c *Counters) error {
	w.reserve(format.HeaderLen + countersLen + 1)
	value := c.Append(w.values[len(w.values):])
	return w.Tx.Counters.Put(buckets.CountersKey, w.keep(value))
}

// removeBatch is the number of keys that remove collects before deleting them.
var removeBatch = threshold.New("bolt.removeBatch", 1000, 1)

// Remove deletes all values of a machine number with a seq in the range [from, to], including all
// their pieces. It returns the number of keys deleted.
func (w *Writer) Remove(t *buckets.Tree, number, from, to uint64) (removed int, err error) {
	end := buckets.AppendValueAfter(nil, number, to)
	var last []byte // of the previous batch
	for {
		w.keys = w.keys[:0]
		cur := t.Cursor()
		w.Key = buckets.AppendValueKey(w.Key[:0], number, from)
		for k, _ := cur.Seek(w.Key); k != nil; k, _ = cur.Next() {
			if bytes.Compare(k, end) >= 0 || len(w.keys) >= removeBatch {
				break
			}
			w.keys = append(w.keys, bytes.Clone(k))
		}
		if len(w.keys) > 0 && bytes.Compare(w.keys[0], last) <= 0 { // bbolt did not find it to delete it
			t.Misplaced(w.keys[0])
		}
		for _, k := range w.keys {
			if err := t.Remove(k); err != nil {
				return removed, err
			}
			removed++
		}
		if len(w.keys) < removeBatch {
			return removed, nil
		}
		last = w.keys[removeBatch-1]
	}
}

// RemoveMachine removes everything that is stored under a machine number.
func (w *Writer) RemoveMachine(number uint64) error {
	if err := w.Tx.Numbers.Remove(buckets.AppendNumberKey(nil, number)); err != nil {
		return err
	}
	for _, t := range []*buckets.Tree{&w.Tx.Events, &w.Tx.Snapshots, &w.Tx.Bases} {
		if _, err := w.Remove(t, number, 0, ^uint64(0)); err != nil {
			return err
		}
	}
	return nil
}

// reserve ensures that n more bytes can be appended to the arena without reallocating it. If the
// arena is full, it starts a new one; the values in the old one stay where they are.
func (w *Writer) reserve(n int) {
	w.stored++
	if w.stored%YieldEvery == 0 {
		runtime.Gosched()
	}
	if cap(w.values)-len(w.values) < n {
		doubled := min(2*cap(w.values), MaxKept)
		w.values = make([]byte, 0, max(n, 64<<10, doubled))
	}
}

// keep extends the arena to include a value that was just appended at its end.
func (w *Writer) keep(value []byte) []byte {
	w.values = w.values[:len(w.values)+len(value)]
	return value[:len(value):len(value)]
}

// YieldEvery is the number of values, groups or machines that a checkpoint processes before it yields
// to other goroutines. The runtime would otherwise let it run for 10 ms.
const YieldEvery = 16
