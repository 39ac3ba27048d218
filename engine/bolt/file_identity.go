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
	"github.com/liap-tui/savepoint/engine/bolt/internal/journal"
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
	appEnd := 1 + payload[0]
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
		id.version = string(rest[1 : 1+rest[0]])
		if id.keys, err = parseKeys(rest[1+rest[0]:]); err != nil {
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

// The history bucket holds the eras (see [engine.Era]), keyed by ascending numbers. Each value
// contains the era's ID and the last position assigned before the era.
const (
	maxEras = 1000 // the number of eras that are kept
	eraLen  = 16
)

// beginEra stores a new era that starts after position last, and returns all eras. It keeps only
// the latest maxEras.
//
// The new era replaces any eras at the end of the list in which no position was assigned.
// Otherwise, opening a file many times without writing would evict the eras that feed readers need
// to validate their saved positions.
func beginEra(tx *txn, last uint64) ([]engine.Era, error) {
	return beginEraWith(tx, last, format.AppendNoFields(nil))
}

// beginEraWith is like beginEra, and stores a list of fields in the new era.
func beginEraWith(tx *txn, last uint64, fields []byte) ([]engine.Era, error) {
	number := uint64(1)
	var old [][]byte
	cur := tx.history.cursor()
	for k, v := cur.last(); k != nil; k, v = cur.prev() {
		if era, err := parseEra(k, v); err != nil || era.After < last {
			if len(k) == 8 {
				number = binary.BigEndian.Uint64(k) + 1
			}
			break
		}
		old = append(old, slices.Clone(k))
	}
	for k, _ := cur.first(); k != nil; k, _ = cur.next() {
		recent := len(k) == 8 && binary.BigEndian.Uint64(k)+maxEras > number
		if recent {
			break
		}
		old = append(old, slices.Clone(k))
	}
	for _, k := range old {
		if err := tx.history.remove(k); err != nil {
			return nil, err
		}
	}
	b := make([]byte, 8) // the ID
	rand.Read(b)         // never fails
	b = append(binary.BigEndian.AppendUint64(b, last), fields...)
	h := format.Header{Type: format.TypeEra, Number: number, Raw: uint32(len(b))}
	if err := tx.history.put(binary.BigEndian.AppendUint64(nil, number), format.AppendValue(nil, &h, b, nil)); err != nil {
		return nil, err
	}
	return readEras(tx), nil
}

// readEras reads the eras, oldest first. It skips corrupt eras, whose positions are then treated
// as belonging to another file.
func readEras(tx *txn) (eras []engine.Era) {
	if !tx.history.there() {
		return nil
	}
	cur := tx.history.cursor()
	for k, v := cur.first(); k != nil; k, v = cur.next() {
		if era, err := parseEra(k, v); err == nil {
			eras = append(eras, era)
		}
	}
	return eras
}

func parseEra(k, v []byte) (era engine.Era, err error) {
	h, payload, err := format.ParseValue(v, longestMeta)
	if err != nil {
		return era, err
	}
	isEra := h.Type == format.TypeEra && len(payload) >= eraLen
	matchesKey := len(k) == 8 && h.Number == binary.BigEndian.Uint64(k)
	if !isEra || !matchesKey {
		return era, fmt.Errorf("value is a %s of %d bytes under key %x, not an era (an entry in the file's timeline)", h.Type, len(payload), k)
	}
	if err := format.SkipFields(payload[eraLen:]); err != nil {
		return era, err
	}
	return engine.Era{ID: binary.BigEndian.Uint64(payload), After: binary.BigEndian.Uint64(payload[8:])}, nil
}

// fileState holds what Open reads from a file. The fields clean, original and copied, and the
// journal's ID, are set before bbolt opens the file.
type fileState struct {
	clean        bool
	original     bool      // it is not a copy
	copied       bool      // it is a copy, possibly taken during writes; if both fields are false, the origin is unknown
	changed      time.Time // the file's change time, before Open wrote anything
	end          int64     // the offset at which the pages end
	identity     fileIdentity
	session      session
	counters     fileCounters
	lostCounters error // why counters had to be rebuilt
	counts       headCounts
	eras         []engine.Era
	journal      journalState
	content      *contentPass // nil if not all pages were checked
}

// read reads the part of the state that needs a transaction. It rebuilds corrupt counters in
// memory.
func (found *fileState) read(tx *txn) error {
	if name := tx.missing(); name != "" {
		return fmt.Errorf("%w: bucket %s is missing", engine.ErrCorrupt, name)
	}
	b := tx.counters.get(countersLast)
	if b == nil {
		found.lostCounters = errors.New("the counters are missing")
	} else {
		found.counters, found.lostCounters = parseCounters(b)
	}
	if errors.Is(found.lostCounters, format.ErrNewer) {
		return fmt.Errorf("%w: counters: %w", engine.ErrNewer, found.lostCounters)
	}
	ahead, _ := parseAhead(tx) // journalState.read returns the error
	if last := lastNumber(tx); found.lostCounters == nil && max(found.counters.number, ahead.number) < last {
		found.lostCounters = fmt.Errorf("the counter says that the last machine number assigned is %d, but the higher number %d is in use", found.counters.number, last)
	}
	if found.lostCounters != nil {
		found.counters = recount(tx)
	}
	found.eras = readEras(tx)
	found.counts = foundCounts(tx, nil, found.counters.machines)
	return found.journal.read(tx, found.clean)
}

// lastNumber returns the highest machine number that has events or snapshots.
func lastNumber(tx *txn) uint64 {
	var last uint64
	for _, t := range []*tree{&tx.events, &tx.snapshots} {
		cur := t.cursor()
		k, v := cur.last()
		for k != nil && !confirmed(k, v) {
			k, v = cur.prev()
		}
		if n, _, _, ok := splitValueKey(k); ok {
			last = max(last, n)
		}
	}
	return last
}

// recount rebuilds the counters from the heads and the keys of events and snapshots.
func recount(tx *txn) fileCounters {
	c := fileCounters{number: lastNumber(tx)}
	cur := tx.machines.cursor()
	for k, v := cur.first(); k != nil; k, v = cur.next() {
		c.machines++
		if h, err := parseHead(v, k, maxStep+valueSlack); err == nil {
			c.number = max(c.number, h.number)
			c.pos = max(c.pos, h.pos)
		}
	}
	c.number += counterSlack
	c.pos += counterSlack
	return c
}

// counterSlack is added to rebuilt counters: purged machines may have used numbers
// and positions above the highest ones that are found.
const counterSlack = 1 << 40
