package feed

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// A cursor marks where a page of a Query ended. Its string form is Page.Next. Callers may store it,
// so later releases must be able to read it.
type cursor struct {
	query  uint32 // Query.sum of the query
	pos    uint64 // of the last record of the page
	seq    uint64 // of that record
	number uint64 // of the machine, if the query is about one
}

// The first byte of a cursor identifies its layout. The old layout has a bare position. The current
// one also identifies the database's timeline; see appendPosition.
const (
	cursorShapeOld = 1
	cursorShape    = 2
)

func (c *cursor) text(db *core.DB) string {
	b := binary.BigEndian.AppendUint32([]byte{cursorShape}, c.query)
	b = appendPosition(db, b, c.pos)
	b = binary.AppendUvarint(binary.AppendUvarint(b, c.seq), c.number)
	return base64.RawURLEncoding.EncodeToString(b)
}

func (c *cursor) parse(ctx context.Context, db *core.DB, text string, query uint32) error {
	b, err := base64.RawURLEncoding.DecodeString(text)
	knownShape := len(b) >= 8 && (b[0] == cursorShape || b[0] == cursorShapeOld)
	if err != nil || !knownShape {
		return fmt.Errorf("%w: %.40q: pass Page.Next unchanged", savepoint.ErrBadCursor, text)
	}
	old := b[0] == cursorShapeOld
	c.query = binary.BigEndian.Uint32(b[1:])
	if c.query != query {
		return fmt.Errorf("%w: the cursor belongs to another query: only Limit may change between two pages",
			savepoint.ErrBadCursor)
	}
	b = b[5:]
	fields := []*uint64{&c.pos, &c.seq, &c.number}
	if !old {
		if c.pos, b, err = cutPosition(ctx, db, b); isBadPosition(err) {
			return fmt.Errorf("%w: %w", savepoint.ErrBadCursor, err)
		} else if err != nil {
			return err
		}
		fields = fields[1:]
	}
	for _, field := range fields {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			return fmt.Errorf("%w: %.40q is truncated", savepoint.ErrBadCursor, text)
		}
		*field, b = v, b[n:]
	}
	if len(b) > 0 {
		return fmt.Errorf("%w: %.40q has trailing bytes", savepoint.ErrBadCursor, text)
	}
	if old {
		return checkPosition(ctx, db, c.pos, nil)
	}
	return nil
}

// sum returns a checksum of the query, excluding Limit and Cursor.
func (q *Query) sum() uint32 {
	asked := fmt.Appendf(nil, "%q %q %d %d %q %q %q %q %d %q %t", q.Kind, q.ID, q.Since.UnixNano(), q.Until.UnixNano(),
		q.From, q.To, q.Name, q.Actor, q.Origin, q.Correlation, q.Newest)
	if q.Tag != "" { // This keeps cursors valid that were created before Tag existed.
		asked = fmt.Appendf(asked, " %q", q.Tag)
	}
	if q.Action != "" {
		asked = fmt.Appendf(asked, " action %q", q.Action)
	}
	return crc32.Checksum(asked, crc32.MakeTable(crc32.Castagnoli))
}
