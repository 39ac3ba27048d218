package patch

import "github.com/liap-tui/savepoint/internal/codec"

// originKey is the key under which a migrated document holds its origin: the document as it is
// stored, before migrations converted it in memory. The origin is needed because a patch applies
// only to a document of the version that the patch was made for. The origin is a binary value in
// the document's first entry, and is never written to a database.
const originKey = "$before"

// MetaKey is the key of the document entry in which package keep stores a game's phase, labels and
// version.
const MetaKey = "$keep"

// WithOrigin returns a copy of doc that also holds origin, the same document before it was
// migrated; see originKey. doc must be a map.
func WithOrigin(doc, origin []byte) []byte {
	n, body, _ := codec.ReadMap(doc, 0)
	b := codec.AppendMap(make([]byte, 0, len(doc)+len(origin)+24), n+1)
	return append(codec.AppendBinary(codec.AppendString(b, originKey), origin), doc[body:]...)
}

// SplitOrigin is the inverse of WithOrigin: it separates b into the migrated document and the
// document before the migration. If b holds no origin, it returns b and nil.
func SplitOrigin(b []byte) (doc, origin []byte) {
	n, i, ok := codec.ReadMap(b, 0)
	if !ok || n == 0 {
		return b, nil
	}
	key, i, _ := codec.ReadString(b, i)
	if string(key) != originKey {
		return b, nil
	}
	if origin, i, ok = codec.ReadBytes(b, i); !ok || codec.Scan(origin, codec.Limits{}) != nil {
		return b, nil
	}
	return append(codec.AppendMap(make([]byte, 0, len(b)-i+5), n-1), b[i:]...), origin
}
