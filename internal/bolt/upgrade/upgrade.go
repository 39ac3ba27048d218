// Package upgrade converts a database file of format 1 to the current format. The comment of package
// format lists the differences.
//
// A file that is opened read-only is not converted. So the buckets that it lacks read as empty ones
// (package buckets), and the parsers of its values and of its journal accept both forms.
package upgrade

import (
	"errors"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/dictionary"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Needed reports whether a file has an older format. Such a file gets a full check, and its
// journal is not resumed.
func Needed(id *layout.Identity) bool { return id.Format != layout.Format }

// File upgrades the file with the given identity to the current format, in w's transaction.
// All buckets and their checksums must exist by then. Values that it does not convert are read in
// their old form, and written in the new form when they change.
func File(w *layout.Writer, id *layout.Identity) error {
	return errors.Join(id.Put(w.Tx), w.Tx.Counters.Remove(countersVersions), copyBases(w))
}

// countersVersions is the key under which format 1 counts the heads, without their phases.
var countersVersions = []byte("versions")

// copiedBases limits the total size of the spare copies of base snapshots that an upgrade of the
// file format creates. This keeps the upgrade from taking much longer than reading the file. The
// remaining machines get a copy when their next base is stored.
const copiedBases = 64 << 20

// copyBases creates the spare copies of the base snapshots in an older file that has none yet, up
// to the limit copiedBases.
func copyBases(w *layout.Writer) error {
	tx := w.Tx
	type key struct{ number, seq uint64 }
	var pinned []key
	size := 0
	cur := tx.Snapshots.Cursor()
	for k, v := cur.First(); k != nil && size < copiedBases; k, v = cur.Next() {
		number, seq, piece, ok := buckets.SplitValueKey(k)
		if !ok || piece > 0 || len(v) < format.HeaderLen {
			continue
		}
		if dictionary.NeededBy(v) { // a base has no dictionary
			continue
		}
		pinned = append(pinned, key{number, seq})
		size += len(v)
	}
	var j format.Joiner
	for _, k := range pinned {
		h, payload, err := layout.JoinPieces(&tx.Snapshots, &j, k.number, k.seq, layout.MaxValue)
		matchesKey := h.Type == format.TypeSnapshot && h.Number == k.number && h.Seq == k.seq
		if err != nil || !matchesKey {
			continue // reading the machine reports it
		}
		text, _, err := format.Decode(nil, h.Codec, payload, h.Raw)
		if err != nil || !record.Pinned(text) {
			continue
		}
		if err := w.Put(&tx.Bases, h, text); err != nil {
			return err
		}
	}
	return nil
}
