package history

import "github.com/liap-tui/savepoint/internal/codec/carry"

// keptRedactedText reports whether stored, a later record's copy of the state after record seq,
// differs from the replay only in text that a redaction may have removed. A redaction by savepoint
// 0.4.0 or earlier left such copies as they were.
func (c *playedCheck) keptRedactedText(seq uint64, replayed, stored any) bool {
	return c.redacted && seq < c.replay.Seq && sameWithout(c.log.Kind, carry.Blank, replayed, stored)
}
