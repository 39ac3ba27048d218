package patch

import "github.com/liap-tui/savepoint/internal/codec"

// A patch applies only to a document of the version that it was made for. So a document that
// migrations have converted in memory carries its origin: the document as it is stored. The origin
// is a binary value under the first key, and is never written to a database.
const originKey = "$before"

// MetaKey is the key under which a document has the phase, the labels and the version of its game.
const MetaKey = "$keep"

// WithOrigin returns doc, a map, with an origin.
func WithOrigin(doc, origin []byte) []byte {
	n, body, _ := codec.ReadMap(doc, 0)
	b := codec.AppendMap(make([]byte, 0, len(doc)+len(origin)+24), n+1)
	return append(codec.AppendBinary(codec.AppendString(b, originKey), origin), doc[body:]...)
}

// SplitOrigin is the inverse of WithOrigin. The origin is nil if b has none.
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
