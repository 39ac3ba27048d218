package bolt

import (
	"errors"

	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// needsUpgrade reports whether a file has an older format. Such a file gets a full check, and its
// journal is not resumed.
func needsUpgrade(id *fileIdentity) bool { return id.format != fileFormat }

// upgradeFile upgrades the file with the given identity to the current format, in w's transaction.
// All buckets and their checksums must exist by then. Values that it does not convert are read in
// their old form, and written in the new form when they change.
func upgradeFile(w *bucketWriter, id *fileIdentity) error {
	return errors.Join(id.put(w.tx), w.tx.counters.remove(countersVersions), copyBases(w))
}

// countersVersions is the key under which format 1 counts the heads, without their phases.
var countersVersions = []byte("versions")

// copiedBases limits the total size of the spare copies of base snapshots that an upgrade of the
// file format creates. This keeps the upgrade from taking much longer than reading the file. The
// remaining machines get a copy when their next base is stored.
const copiedBases = 64 << 20

// copyBases creates the spare copies of the base snapshots in an older file that has none yet, up
// to the limit copiedBases.
func copyBases(w *bucketWriter) error {
	tx := w.tx
	type key struct{ number, seq uint64 }
	var pinned []key
	size := 0
	cur := tx.snapshots.cursor()
	for k, v := cur.first(); k != nil && size < copiedBases; k, v = cur.next() {
		number, seq, piece, ok := splitValueKey(k)
		if !ok || piece > 0 || len(v) < format.HeaderLen {
			continue
		}
		if needsDictionary(v) { // a base has no dictionary
			continue
		}
		pinned = append(pinned, key{number, seq})
		size += len(v)
	}
	var j format.Joiner
	for _, k := range pinned {
		h, payload, err := joinPieces(&tx.snapshots, &j, k.number, k.seq, maxValue)
		matchesKey := h.Type == format.TypeSnapshot && h.Number == k.number && h.Seq == k.seq
		if err != nil || !matchesKey {
			continue // reading the machine reports it
		}
		text, _, err := format.Decode(nil, h.Codec, payload, h.Raw)
		if err != nil || !record.Pinned(text) {
			continue
		}
		if err := w.put(&tx.bases, h, text); err != nil {
			return err
		}
	}
	return nil
}
