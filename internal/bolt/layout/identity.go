package layout

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// The application ID and the format number of the file. The format number increases with each
// change after which older versions must not open the file.
const (
	App    = "liap-tui/savepoint"
	Format = 2
)

// Identity describes the file itself: its format, ID, creation and encryption keys. It is
// stored in the meta bucket under the key buckets.IdentityKey.
type Identity struct {
	Format  uint32
	ID      journal.ID
	Made    uint64 // microseconds since 1970
	version string // of the library that created the file
	Keys    []KeyCheck
}

func NewIdentity(version string) Identity {
	f := Identity{Made: uint64(time.Now().UnixMicro()), version: version}
	rand.Read(f.ID[:])
	return f
}

// Put stores the identity in the current format. The payload is big-endian, with these lengths in
// bytes: length of the application ID (1), application ID, format (4), file ID (16), creation time
// (8), length of the version (1), version, fields. In format 1 the version takes the rest of the
// payload.
func (f *Identity) Put(tx *buckets.Tx) error {
	b := append([]byte{byte(len(App))}, App...)
	b = binary.BigEndian.AppendUint32(b, Format)
	b = append(b, f.ID[:]...)
	b = binary.BigEndian.AppendUint64(b, f.Made)
	version := f.version[:min(len(f.version), 255)]
	b = appendKeys(append(append(b, byte(len(version))), version...), f.Keys)
	return tx.Meta.Put(buckets.IdentityKey, format.AppendValue(nil, &format.Header{Type: format.TypeFile, Raw: uint32(len(b))}, b, nil))
}

// ReadIdentity returns the identity of a file that is known to be a savepoint file.
func ReadIdentity(tx *buckets.Tx) (Identity, error) {
	return ParseIdentity(tx.Meta.Get(buckets.IdentityKey), func() bool { return true })
}

// ParseIdentity parses b, the value of buckets.IdentityKey, which is nil if the value is missing. It returns an
// error if the file was not created by savepoint or has a newer format. hasMagic reports whether
// other values in the file were written by savepoint.
func ParseIdentity(b []byte, hasMagic func() bool) (id Identity, err error) {
	if len(b) < format.HeaderLen || !bytes.HasPrefix(b, format.Magic()) {
		if hasMagic() {
			return id, fmt.Errorf("%w: the file's metadata is missing or corrupt", engine.ErrCorrupt)
		}
		return id, fmt.Errorf("%w: it is another program's bbolt file", engine.ErrForeign)
	}
	h, payload, err := format.ParseValue(b, LongestMeta)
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
	if string(app) != App {
		return id, fmt.Errorf("%w: the file belongs to the application %q", engine.ErrForeign, app)
	}
	id = Identity{Format: binary.BigEndian.Uint32(rest), ID: journal.ID(rest[4:20]), Made: binary.BigEndian.Uint64(rest[20:]), version: string(rest[28:])}
	if id.Format > Format {
		return id, fmt.Errorf("%w: file format %d, this binary supports up to %d", engine.ErrNewer, id.Format, Format)
	}
	rest = rest[28:]
	if id.Format > 1 {
		if len(rest) == 0 || len(rest) < 1+int(rest[0]) {
			return id, fmt.Errorf("%w: the file's metadata is truncated", engine.ErrCorrupt)
		}
		versionEnd := 1 + int(rest[0])
		id.version = string(rest[1:versionEnd])
		if id.Keys, err = parseKeys(rest[versionEnd:]); err != nil {
			return id, fmt.Errorf("the file's metadata: %w", err)
		}
	}
	return id, nil
}

// Public converts the identity and the file's stored mark to an engine.Identity.
func (f *Identity) Public(mark []byte) engine.Identity {
	id := engine.Identity{ID: hex.EncodeToString(f.ID[:]), Format: int(f.Format), Made: time.UnixMicro(int64(f.Made)).UTC(), Library: f.version, Backup: ParseMark(mark) == MarkBackup}
	if _, payload, err := format.ParseValue(mark, LongestMeta); err == nil && len(payload) >= 9 {
		id.Left = time.UnixMicro(int64(binary.BigEndian.Uint64(payload[1:]))).UTC()
	}
	return id
}

// LongestMeta is the maximum length of the payload of the values that describe the file, such as
// its identity, file mark and counters.
const LongestMeta = 1 << 10
