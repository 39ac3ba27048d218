package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// An object that is not a chunk is a line of JSON, which says what it is, a body, and a last line with the SHA-256 of all before.

const (
	endMark   = "\nsha256 "
	endLen    = len(endMark) + 2*sha256.Size + 1
	objectFor = "savepoint backup " // begins what an object says it is; its type and its format follow
	format    = " 1"

	maxLog      = 80 << 20 // bytes of a segment; a single change has at most 64 MiB
	maxManifest = 256 << 20
	maxStart    = 1 << 20
)

// startHead is the object that begins a generation.
type startHead struct {
	Object  string    `json:"object"`
	Store   string    `json:"store"`   // the id of the database's file
	Opening uint64    `json:"opening"` // the id of the opening that writes the generation
	Time    time.Time `json:"time"`
	Pos     uint64    `json:"pos"`
	Follows *link     `json:"follows,omitempty"`
	Made    time.Time `json:"made,omitzero"` // engine.Origin.Made; zero if release 0.2 or earlier wrote it
	// Copied is the time of the full copy that this generation continues, whose manifest was found
	// intact. The next start need not read that manifest again.
	Copied time.Time `json:"copied,omitzero"`

	eras []engine.Era // of the file; a line for each follows the head. Generations of release 0.1 have none
}

// link says which generation another one continues: its change First follows change Change of that one.
type link struct {
	Generation string `json:"generation"`
	Change     uint64 `json:"change"`
	First      uint64 `json:"first"`
}

// logHead describes a segment of the log: the changes First to Last.
type logHead struct {
	Object string    `json:"object"`
	First  uint64    `json:"first"`
	Last   uint64    `json:"last"`
	LSN    uint64    `json:"lsn"`  // of the last change
	Pos    uint64    `json:"pos"`  // after the last change
	From   time.Time `json:"from"` // of the earliest change
	To     time.Time `json:"to"`   // of the last change
}

// copyHead describes a full copy. The hashes of its chunks follow, a line for each.
type copyHead struct {
	Object   string    `json:"object"`
	Change   uint64    `json:"change"` // the last one that it has
	Pos      uint64    `json:"pos"`
	Time     time.Time `json:"time"`
	Machines int64     `json:"machines"`
	Bytes    int64     `json:"bytes"`
	Chunk    int64     `json:"chunk"` // bytes of each chunk but the last
	Turn     uint64    `json:"turn"`  // selects the chunks that were read back; see sample
	Tail     tail      `json:"tail,omitempty"`
	LSN      uint64    `json:"lsn,omitempty"` // of the last change; 0 if a later one was committed during the copy
}

// seal returns an object. head is one of the structs above.
func seal(head any, body []byte) ([]byte, error) {
	return sealInPlace(head, append(make([]byte, headRoom, headRoom+len(body)+endLen), body...))
}

// headRoom is more than the longest head takes.
const headRoom = 1 << 10

// sealInPlace makes an object of headRoom bytes and a body, in their memory.
func sealInPlace(head any, b []byte) ([]byte, error) {
	line, err := json.Marshal(head)
	if err != nil {
		return nil, err
	}
	at := headRoom - len(line) - 1
	if at < 0 {
		return nil, fmt.Errorf("a head of %d bytes is too long", len(line))
	}
	b = b[at:]
	b[copy(b, line)] = '\n'
	sum := sha256.Sum256(b)
	return append(hex.AppendEncode(append(b, endMark...), sum[:]), '\n'), nil
}

// errIncomplete means that an object was being stored when its process or its machine ended.
var errIncomplete = fmt.Errorf("%w: it is incomplete", engine.ErrCorrupt)

// unseal checks an object of a type, fills in its head and returns its body.
func unseal(b []byte, what string, head any) ([]byte, error) {
	if len(b) < endLen || !bytes.HasPrefix(b[len(b)-endLen:], []byte(endMark)) {
		return nil, errIncomplete
	}
	b, end := b[:len(b)-endLen], b[len(b)-endLen+len(endMark):]
	if sum := sha256.Sum256(b); hex.EncodeToString(sum[:]) != string(end[:2*sha256.Size]) {
		return nil, fmt.Errorf("%w: it is not what was written", engine.ErrCorrupt)
	}
	line, body, _ := bytes.Cut(b, []byte("\n"))
	var is struct{ Object string }
	if err := json.Unmarshal(line, &is); err != nil {
		return nil, fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
	}
	if is.Object != objectFor+what+format {
		if strings.HasPrefix(is.Object, objectFor+what+" ") {
			return nil, fmt.Errorf("%w: it is a %q, and this program knows%s", engine.ErrNewer, is.Object, format)
		}
		return nil, fmt.Errorf("%w: it is a %q, not a %s", engine.ErrCorrupt, is.Object, what)
	}
	if err := json.Unmarshal(line, head); err != nil {
		return nil, fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
	}
	return body, nil
}

// appendChange appends a change that was committed at a time to the body of a segment: ± time in microseconds, uv lsn, uv pos, uv length of the
// bytes, bytes.
func appendChange(b []byte, c *engine.Change, at time.Time) []byte {
	b = binary.AppendVarint(b, at.UnixMicro())
	b = binary.AppendUvarint(binary.AppendUvarint(b, c.LSN), c.Pos)
	return append(binary.AppendUvarint(b, uint64(len(c.Bytes))), c.Bytes...)
}

var errChange = errors.New("a change ends early")

// cutChange reads the first change of b, without its number, and returns the rest.
func cutChange(b []byte) (c engine.Change, rest []byte, err error) {
	at, n := binary.Varint(b)
	if n <= 0 {
		return c, nil, errChange
	}
	c.Time, b = time.UnixMicro(at).UTC(), b[n:]
	var length uint64
	for _, v := range []*uint64{&c.LSN, &c.Pos, &length} {
		if *v, n = binary.Uvarint(b); n <= 0 {
			return c, nil, errChange
		}
		b = b[n:]
	}
	if length > uint64(len(b)) {
		return c, nil, errChange
	}
	c.Bytes = b[:length:length]
	return c, b[length:], nil
}

// appendHashes appends the lines of a manifest.
func appendHashes(b []byte, chunks [][sha256.Size]byte) []byte {
	for i := range chunks {
		b = append(hex.AppendEncode(b, chunks[i][:]), '\n')
	}
	return b
}

// appendEras appends the lines of a start: the id of each era, and the last position before it.
func appendEras(b []byte, eras []engine.Era) []byte {
	for _, e := range eras {
		b = fmt.Appendf(b, "%016x %d\n", e.ID, e.After)
	}
	return b
}

func parseEras(b []byte) (eras []engine.Era, err error) {
	for line := range bytes.Lines(b) {
		var e engine.Era
		if _, err := fmt.Sscanf(string(line), "%x %d\n", &e.ID, &e.After); err != nil {
			return nil, fmt.Errorf("%w: the era %q", engine.ErrCorrupt, line)
		}
		eras = append(eras, e)
	}
	return eras, nil
}

// parseHashes reads the lines of a manifest. There have to be as many as the copy has chunks.
func (h *copyHead) parseHashes(b []byte) ([][sha256.Size]byte, error) {
	const line = 2*sha256.Size + 1
	if h.Chunk < minChunk || h.Chunk > maxChunk || h.Bytes < 1 || h.Bytes > math.MaxInt64-h.Chunk || (h.Bytes+h.Chunk-1)/h.Chunk != int64(len(b)/line) || len(b)%line != 0 {
		return nil, fmt.Errorf("%w: %d bytes in chunks of %d do not have the hashes that it names", engine.ErrCorrupt, h.Bytes, h.Chunk)
	}
	chunks := make([][sha256.Size]byte, len(b)/line)
	for i := range chunks {
		if _, err := hex.Decode(chunks[i][:], b[i*line:(i+1)*line-1]); err != nil {
			return nil, fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
		}
	}
	return chunks, nil
}

// zeros returns the hash of a chunk of zeros, which is not stored.
func (h *copyHead) zeros() [sha256.Size]byte { return sha256.Sum256(make([]byte, h.Chunk)) }

// length returns the number of bytes of chunk i.
func (h *copyHead) length(i int) int64 { return min(h.Chunk, h.Bytes-int64(i)*h.Chunk) }
