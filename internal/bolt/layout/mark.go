package layout

import (
	"encoding/binary"
	"os"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/sys/fileid"
)

// Mark records the state in which the last process left the file.
type Mark byte

const (
	MarkOpen   Mark = iota // open for writing
	MarkClosed             // closed cleanly
	MarkBackup             // created as a backup, and not written to since
)

// PutMark stores the file mark. It also records which physical file it was written to, so that
// a later Open can recognize a copy: the Number and Seq of the value's header hold the fileid.ID of
// f. The payload is big-endian: the file mark (1 byte), microseconds since 1970 (8 bytes), and the
// library version.
func PutMark(tx *buckets.Tx, mark Mark, version string, f *os.File) error {
	b := []byte{byte(mark)}
	b = binary.BigEndian.AppendUint64(b, uint64(time.Now().UnixMicro()))
	b = append(b, version...)
	id := fileid.Of(f)
	return tx.Meta.Put(buckets.MarkKey, format.AppendValue(nil, &format.Header{Type: format.TypeMark, Number: id.Number, Seq: id.Born, Raw: uint32(len(b))}, b, nil))
}

// RetimeMark changes the time of the stored file mark, which must be intact.
func RetimeMark(tx *buckets.Tx, to time.Time) error {
	h, payload, err := format.ParseValue(tx.Meta.Get(buckets.MarkKey), LongestMeta)
	if err != nil || len(payload) < 9 {
		return err
	}
	b := slices.Clone(payload)
	binary.BigEndian.PutUint64(b[1:], uint64(to.UnixMicro()))
	return tx.Meta.Put(buckets.MarkKey, format.AppendValue(nil, &format.Header{Type: format.TypeMark, Number: h.Number, Seq: h.Seq, Raw: uint32(len(b))}, b, nil))
}

// ParseMark parses a stored file mark. A corrupt or unknown file mark counts as MarkOpen.
func ParseMark(b []byte) Mark {
	h, payload, err := format.ParseValue(b, LongestMeta)
	if err != nil || h.Type != format.TypeMark || len(payload) == 0 || Mark(payload[0]) > MarkBackup {
		return MarkOpen
	}
	return Mark(payload[0])
}

// IsOriginal reports whether f is the same physical file in which mark was written. If not, f is a
// copy, possibly taken while the original was being written. A copy that was written over its
// original counts as the original. known is false on systems that do not report file creation
// times, and for file marks written by older versions.
func IsOriginal(mark []byte, f *os.File) (original, known bool) {
	h, _, err := format.ParseValue(mark, LongestMeta)
	if err != nil {
		return false, false
	}
	return fileid.ID{Number: h.Number, Born: h.Seq}.Is(fileid.Of(f))
}
