package bolt

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/sys/fileid"
)

// The application ID and the format number of the file. The format number increases with each
// change after which older versions must not open the file.
const (
	fileApp    = "liap-tui/savepoint"
	fileFormat = 2
)

// fileIdentity describes the file itself: its format, ID, creation and encryption keys. It is
// stored in the meta bucket under the key metaFile.
type fileIdentity struct {
	format  uint32
	id      journal.ID
	made    uint64 // microseconds since 1970
	version string // of the library that created the file
	keys    []keyCheck
}

func newIdentity(version string) fileIdentity {
	f := fileIdentity{made: uint64(time.Now().UnixMicro()), version: version}
	rand.Read(f.id[:])
	return f
}

// put stores the identity in the current format. The payload is big-endian, with these lengths in
// bytes: length of the application ID (1), application ID, format (4), file ID (16), creation time
// (8), length of the version (1), version, fields. In format 1 the version takes the rest of the
// payload.
func (f *fileIdentity) put(tx *txn) error {
	b := append([]byte{byte(len(fileApp))}, fileApp...)
	b = binary.BigEndian.AppendUint32(b, fileFormat)
	b = append(b, f.id[:]...)
	b = binary.BigEndian.AppendUint64(b, f.made)
	version := f.version[:min(len(f.version), 255)]
	b = appendKeys(append(append(b, byte(len(version))), version...), f.keys)
	return tx.meta.put(metaFile, format.AppendValue(nil, &format.Header{Type: format.TypeFile, Raw: uint32(len(b))}, b, nil))
}

// parseFile parses b, the value of metaFile, which is nil if the value is missing. It returns an
// error if the file was not created by savepoint or has a newer format. hasMagic reports whether
// other values in the file were written by savepoint.
func parseFile(b []byte, hasMagic func() bool) (id fileIdentity, err error) {
	if len(b) < format.HeaderLen || !bytes.HasPrefix(b, format.Magic()) {
		if hasMagic() {
			return id, fmt.Errorf("%w: the file's metadata is missing or corrupt", engine.ErrCorrupt)
		}
		return id, fmt.Errorf("%w: it is another program's bbolt file", engine.ErrForeign)
	}
	h, payload, err := format.ParseValue(b, longestMeta)
	switch {
	case errors.Is(err, format.ErrNewer):
		return id, fmt.Errorf("%w: %w", engine.ErrNewer, err)
	case err != nil:
		return id, fmt.Errorf("%w: the file's metadata: %w", engine.ErrCorrupt, err)
	case h.Type != format.TypeFile || len(payload) < 1 || len(payload) < 1+int(payload[0])+28:
		return id, fmt.Errorf("%w: the file's metadata has the wrong type or is too short: it is a %s of %d bytes", engine.ErrCorrupt, h.Type, len(payload))
	}
	appEnd := 1 + int(payload[0])
	app, rest := payload[1:appEnd], payload[appEnd:]
	if string(app) != fileApp {
		return id, fmt.Errorf("%w: the file belongs to the application %q", engine.ErrForeign, app)
	}
	id = fileIdentity{format: binary.BigEndian.Uint32(rest), id: journal.ID(rest[4:20]), made: binary.BigEndian.Uint64(rest[20:]), version: string(rest[28:])}
	if id.format > fileFormat {
		return id, fmt.Errorf("%w: file format %d, this binary supports up to %d", engine.ErrNewer, id.format, fileFormat)
	}
	rest = rest[28:]
	if id.format > 1 {
		if len(rest) == 0 || len(rest) < 1+int(rest[0]) {
			return id, fmt.Errorf("%w: the file's metadata is truncated", engine.ErrCorrupt)
		}
		versionEnd := 1 + int(rest[0])
		id.version = string(rest[1:versionEnd])
		if id.keys, err = parseKeys(rest[versionEnd:]); err != nil {
			return id, fmt.Errorf("the file's metadata: %w", err)
		}
	}
	return id, nil
}

// public converts the identity and the file's stored mark to an engine.Identity.
func (f *fileIdentity) public(mark []byte) engine.Identity {
	id := engine.Identity{ID: hex.EncodeToString(f.id[:]), Format: int(f.format), Made: time.UnixMicro(int64(f.made)).UTC(), Library: f.version, Backup: parseFileMark(mark) == markBackup}
	if _, payload, err := format.ParseValue(mark, longestMeta); err == nil && len(payload) >= 9 {
		id.Left = time.UnixMicro(int64(binary.BigEndian.Uint64(payload[1:]))).UTC()
	}
	return id
}

// fileMark records the state in which the last process left the file.
type fileMark byte

const (
	markOpen   fileMark = iota // open for writing
	markClosed                 // closed cleanly
	markBackup                 // created as a backup, and not written to since
)

// putFileMark stores the file mark. It also records which physical file it was written to, so that
// a later Open can recognize a copy: the Number and Seq of the value's header hold the fileid.ID of
// f. The payload is big-endian: the file mark (1 byte), microseconds since 1970 (8 bytes), and the
// library version.
func putFileMark(tx *txn, mark fileMark, version string, f *os.File) error {
	b := []byte{byte(mark)}
	b = binary.BigEndian.AppendUint64(b, uint64(time.Now().UnixMicro()))
	b = append(b, version...)
	id := fileid.Of(f)
	return tx.meta.put(metaMark, format.AppendValue(nil, &format.Header{Type: format.TypeMark, Number: id.Number, Seq: id.Born, Raw: uint32(len(b))}, b, nil))
}

// retimeFileMark changes the time of the stored file mark, which must be intact.
func retimeFileMark(tx *txn, to time.Time) error {
	h, payload, err := format.ParseValue(tx.meta.get(metaMark), longestMeta)
	if err != nil || len(payload) < 9 {
		return err
	}
	b := slices.Clone(payload)
	binary.BigEndian.PutUint64(b[1:], uint64(to.UnixMicro()))
	return tx.meta.put(metaMark, format.AppendValue(nil, &format.Header{Type: format.TypeMark, Number: h.Number, Seq: h.Seq, Raw: uint32(len(b))}, b, nil))
}

// parseFileMark parses a stored file mark. A corrupt or unknown file mark counts as markOpen.
func parseFileMark(b []byte) fileMark {
	h, payload, err := format.ParseValue(b, longestMeta)
	if err != nil || h.Type != format.TypeMark || len(payload) == 0 || fileMark(payload[0]) > markBackup {
		return markOpen
	}
	return fileMark(payload[0])
}

// isOriginal reports whether f is the same physical file in which mark was written. If not, f is a
// copy, possibly taken while the original was being written. A copy that was written over its
// original counts as the original. known is false on systems that do not report file creation
// times, and for file marks written by older versions.
func isOriginal(mark []byte, f *os.File) (original, known bool) {
	h, _, err := format.ParseValue(mark, longestMeta)
	if err != nil {
		return false, false
	}
	return fileid.ID{Number: h.Number, Born: h.Seq}.Is(fileid.Of(f))
}

// longestMeta is the maximum length of the payload of the values that describe the file, such as
// its identity, file mark and counters.
const longestMeta = 1 << 10
