package continuous

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// Every object other than a chunk consists of a JSON header line, a body, and a final line with the
// SHA-256 of everything before it.

const (
	endPrefix    = "\nsha256 "
	endLen       = len(endPrefix) + 2*sha256.Size + 1
	ObjectPrefix = "savepoint backup " // prefix of the "object" field; the type and the format follow
	Format1      = " 1"

	// CopyObject is the "object" field of the manifests that this release writes. In this format,
	// chunks may be compressed.
	CopyObject = ObjectPrefix + "copy 2"

	maxLog      = 80 << 20 // maximum size of a segment; a single change is at most 64 MiB
	MaxManifest = 256 << 20
	MaxStart    = 1 << 20
)

// StartHeader is the header of a generation's start object.
type StartHeader struct {
	Object  string    `json:"object"`
	Store   string    `json:"store"`   // the ID of the database file
	Opening uint64    `json:"opening"` // the ID of the Open that writes the generation
	Time    time.Time `json:"time"`
	Pos     uint64    `json:"pos"`
	Follows *Link     `json:"follows,omitempty"`
	Term    uint64    `json:"term,omitempty"` // of the lease that the writer held; 0 without a lease
	Made    time.Time `json:"made,omitzero"`  // engine.Origin.Made; zero if release 0.2 or earlier wrote it
	// Copied is the time of the full copy on which this generation builds, and whose manifest was
	// found intact. It saves the next Open from reading that manifest again.
	Copied time.Time `json:"copied,omitzero"`
	// After names the generation that the same file wrote before this one. It is set instead of
	// Follows if changes may be missing in between, as always without a journal.
	After string `json:"after,omitempty"`

	Eras []engine.Era `json:"-"` // the file's eras, one per line after the header; release 0.1 wrote none
}

// Before returns the name of the generation that the file wrote, or was restored from, before the
// one that s starts. It returns "" if that is unknown, or if s is nil.
func (s *StartHeader) Before() string {
	switch {
	case s == nil:
		return ""
	case s.Follows != nil:
		return s.Follows.Generation
	}
	return s.After
}

// Link identifies the generation that a new one continues. In the old generation, the last change
// before the link has the number Change. In the new generation, the first change after the link has
// the number First.
type Link struct {
	Generation string `json:"generation"`
	Change     uint64 `json:"change"`
	First      uint64 `json:"first"`
	// Next is the LSN of the first group after the link. It is 0 if the file had no journal, or an
	// earlier release wrote the start.
	Next uint64 `json:"next,omitempty"`
}

// CopyHeader is the header of a full copy's manifest. The IDs of the chunks follow it, one per
// line.
type CopyHeader struct {
	Object   string    `json:"object"`
	Change   uint64    `json:"change"` // the last change that it includes
	Pos      uint64    `json:"pos"`
	Time     time.Time `json:"time"`
	Machines int64     `json:"machines"`
	Bytes    int64     `json:"bytes"`
	Chunk    int64     `json:"chunk"` // bytes of each chunk but the last
	Tail     Tail      `json:"tail,omitempty"`
	LSN      uint64    `json:"lsn,omitempty"` // of the last change; 0 if a later one was committed during the copy
	// Edited is the time of the first copy after the latest edit. Earlier copies may contain data
	// that has been purged. It is zero if there has been no edit.
	Edited time.Time `json:"edited,omitzero"`
}

// EncodeObject encodes an object from its header and body, and appends the checksum line. header is
// a struct such as StartHeader or CopyHeader, and is encoded as JSON.
func EncodeObject(header any, body []byte) ([]byte, error) {
	return encodeInPlace(header, append(make([]byte, HeaderRoom, HeaderRoom+len(body)+endLen), body...))
}

// HeaderRoom is the space that is reserved for an object's header in front of its body. It exceeds
// the length of the longest header.
const HeaderRoom = 1 << 10

// encodeInPlace is like EncodeObject, but reuses b, which must contain HeaderRoom spare bytes
// followed by the body.
func encodeInPlace(header any, b []byte) ([]byte, error) {
	line, err := json.Marshal(header)
	if err != nil {
		return nil, err
	}
	at := HeaderRoom - len(line) - 1
	if at < 0 {
		return nil, fmt.Errorf("the object's header is too long (%d bytes)", len(line))
	}
	b = b[at:]
	copy(b, line)
	b[len(line)] = '\n'
	sum := sha256.Sum256(b)
	b = append(b, endPrefix...)
	b = hex.AppendEncode(b, sum[:])
	return append(b, '\n'), nil
}

// ErrIncomplete means that the process or its host died while the object was being stored.
var ErrIncomplete = fmt.Errorf("%w: the object is incomplete", engine.ErrCorrupt)

// DecodeObject reverses EncodeObject. It verifies the checksum of the object b, and checks that its
// type is what, such as "start" or "copy". It decodes the header into header, and returns the body.
func DecodeObject(b []byte, what string, header any) ([]byte, error) {
	if len(b) < endLen || !bytes.HasPrefix(b[len(b)-endLen:], []byte(endPrefix)) {
		return nil, ErrIncomplete
	}
	end := b[len(b)-endLen+len(endPrefix):]
	b = b[:len(b)-endLen]
	if sum := sha256.Sum256(b); hex.EncodeToString(sum[:]) != string(end[:2*sha256.Size]) {
		return nil, fmt.Errorf("%w: the object does not match its checksum", engine.ErrCorrupt)
	}
	line, body, _ := bytes.Cut(b, []byte("\n"))
	var is struct{ Object string }
	if err := json.Unmarshal(line, &is); err != nil {
		return nil, fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
	}
	if !strings.HasPrefix(is.Object, ObjectPrefix+what+" ") {
		return nil, fmt.Errorf("%w: the object has type %q, expected %s", engine.ErrCorrupt, is.Object, what)
	}
	if is.Object != ObjectPrefix+what+Format1 && is.Object != CopyObject {
		return nil, fmt.Errorf("%w: the object has format %q, which this release cannot read", engine.ErrNewer, is.Object)
	}
	if err := json.Unmarshal(line, header); err != nil {
		return nil, fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
	}
	return body, nil
}

// AppendHashes appends the lines of a manifest.
func AppendHashes(b []byte, chunks [][sha256.Size]byte) []byte {
	for i := range chunks {
		b = append(hex.AppendEncode(b, chunks[i][:]), '\n')
	}
	return b
}

// AppendEras appends the lines of a start object: the ID of each era, and the last position before
// it.
func AppendEras(b []byte, eras []engine.Era) []byte {
	for _, e := range eras {
		b = fmt.Appendf(b, "%016x %d\n", e.ID, e.After)
	}
	return b
}

func parseEras(b []byte) (eras []engine.Era, err error) {
	for line := range bytes.Lines(b) {
		var e engine.Era
		if _, err := fmt.Sscanf(string(line), "%x %d\n", &e.ID, &e.After); err != nil {
			return nil, fmt.Errorf("%w: cannot parse the line %q in the generation's start object: expected a hexadecimal ID and a record position", engine.ErrCorrupt, line)
		}
		eras = append(eras, e)
	}
	return eras, nil
}

// parseHashes parses the lines of a manifest. There must be one for each chunk of the copy.
func (h *CopyHeader) parseHashes(b []byte) ([][sha256.Size]byte, error) {
	const line = 2*sha256.Size + 1
	count, ok := h.chunkCount()
	if !ok || count != int64(len(b)/line) || len(b)%line != 0 {
		return nil, fmt.Errorf("%w: the manifest's chunk list does not match a file of %d bytes in chunks of %d bytes", engine.ErrCorrupt, h.Bytes, h.Chunk)
	}
	chunks := make([][sha256.Size]byte, len(b)/line)
	for i := range chunks {
		if _, err := hex.Decode(chunks[i][:], b[i*line:(i+1)*line-1]); err != nil {
			return nil, fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
		}
	}
	return chunks, nil
}

// chunkCount returns the number of chunks of the copy. ok is false if a size in h is out of range.
func (h *CopyHeader) chunkCount() (n int64, ok bool) {
	if h.Chunk < MinChunk || h.Chunk > MaxChunk {
		return 0, false
	}
	if h.Bytes < 1 || h.Bytes > math.MaxInt64-h.Chunk {
		return 0, false
	}
	return (h.Bytes + h.Chunk - 1) / h.Chunk, true
}

// Zeros returns the ID of a chunk of zeros, which is not stored.
func (h *CopyHeader) Zeros() [sha256.Size]byte { return sha256.Sum256(make([]byte, h.Chunk)) }

// Length returns the number of bytes of chunk i.
func (h *CopyHeader) Length(i int) int64 { return min(h.Chunk, h.Bytes-int64(i)*h.Chunk) }

// A Tail says whether the last write before a full copy added a record or was an edit, such as a
// purge. After an edit, the copy differs from the state that the database had when it reached the
// copy's position. Notes and new snapshots, which every Close stores, do not count as writes here.
// The values are stored in manifests, so they must not change.
type Tail string

const (
	TailUnknown Tail = ""       // The last write was before Open, or an earlier release made the copy.
	TailRecord  Tail = "record" // The last write added the record at the copy's position.
	TailEdit    Tail = "edit"   // The last write was an edit.
)

// UneditedHeader is the header of an "unedited" object. It states that none of a generation's
// changes from First to Last is an edit. In the log, an edit looks the same as the snapshots that
// Close stores. Without this object, the next generation would have to assume an edit, and make
// full copies after every restart.
type UneditedHeader struct {
	Object string `json:"object"`
	First  uint64 `json:"first"`
	Last   uint64 `json:"last"`
}

// The range of times that object names and headers can represent.
var FirstTime, LastTime = time.Unix(0, 0).UTC(), time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)

// StoredTime returns t as the backup stores it: in UTC, truncated to microseconds, and limited to
// the range from FirstTime to LastTime.
func StoredTime(t time.Time) time.Time {
	t = t.UTC().Truncate(time.Microsecond)
	if t.Before(FirstTime) {
		return FirstTime
	} else if t.After(LastTime) {
		return LastTime
	}
	return t
}
