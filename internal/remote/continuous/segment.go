package continuous

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// SegmentSize is the number of bytes of changes at which a new segment begins.
var SegmentSize = threshold.New("backup.segmentSize", 8<<20, 256)

// LogHeader describes a segment of the log: the changes First to Last. Format 1 stores it as JSON.
type LogHeader struct {
	First uint64    `json:"first"`
	Last  uint64    `json:"last"`
	LSN   uint64    `json:"lsn"`  // of the last change
	Pos   uint64    `json:"pos"`  // after the last change
	From  time.Time `json:"from"` // of the earliest change
	To    time.Time `json:"to"`   // of the last change
}

// ReadSegment reads and checks a segment, and returns its changes.
func (g *Generation) ReadSegment(ctx context.Context, c *Client, s *Segment) (h LogHeader, changes []engine.Change, err error) {
	err = c.Read(ctx, g.Object(s.Name()), maxLog, func(b []byte) error {
		changes = nil
		var err error
		if h, b, err = DecodeSegment(b); err != nil {
			return err
		}
		sameChanges := h.First == s.First && h.Last == s.Last && h.Pos == s.Pos
		sameTimes := h.From.Equal(s.From) && h.To.Equal(s.To)
		if !sameChanges || !sameTimes {
			return fmt.Errorf("%w: the segment does not match its name: it contains changes %d to %d", engine.ErrCorrupt, h.First, h.Last)
		}
		for n := h.First; n <= h.Last; n++ {
			var change engine.Change
			if change, b, err = CutChange(b); err != nil {
				return fmt.Errorf("%w: change %d: %w", engine.ErrCorrupt, n, err)
			}
			change.Number = n
			changes = append(changes, change)
		}
		if len(b) > 0 {
			return fmt.Errorf("%w: %d unexpected bytes after the last change", engine.ErrCorrupt, len(b))
		}
		return nil
	})
	return h, changes, err
}

// AppendChange appends a change that was committed at time at to the body of a segment. The
// encoding is a varint time in microseconds; the LSN, the position and the length of the bytes as
// uvarints; and the bytes.
func AppendChange(b []byte, c *engine.Change, at time.Time) []byte {
	b = binary.AppendVarint(b, at.UnixMicro())
	b = binary.AppendUvarint(binary.AppendUvarint(b, c.LSN), c.Pos)
	return append(binary.AppendUvarint(b, uint64(len(c.Bytes))), c.Bytes...)
}

var errChange = errors.New("a change in the backup's log is truncated")

// CutChange decodes the first change in b, leaving its Number unset, and returns the remaining
// bytes.
func CutChange(b []byte) (c engine.Change, rest []byte, err error) {
	at, n := binary.Varint(b)
	if n <= 0 {
		return c, nil, errChange
	}
	c.Time = time.UnixMicro(at).UTC()
	b = b[n:]
	var length uint64
	for _, v := range []*uint64{&c.LSN, &c.Pos, &length} {
		*v, n = binary.Uvarint(b)
		if n <= 0 {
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
