package history

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A state that depends on a move from before Kind.ReplaysFrom is refused even if nothing contradicts
// its replay, because the difference may have vanished by the next stored state.

// isGivenUp reports whether e is an unrecorded move whose replay the kind gives up.
func isGivenUp(k *core.Kind, e *record.Envelope) bool {
	return k.GivesUp(e.Version) && isEvent(e) && !e.Recorded()
}

func errGivenUp(k *core.Kind, seq uint64) error {
	return fmt.Errorf("%w: record %d was played before version %s; choose a later point", errs.ErrGivenUp, seq, k.ReplaysFrom)
}

// findGivenUp sets c.givenUp. It also ends the span before a later move of that sort, which an older
// release has made after a rollback.
func (c *playedCheck) findGivenUp(ctx context.Context) error {
	k := c.log.Kind
	if k.ReplaysFrom == (savepoint.Version{}) {
		return nil
	}
	until := c.Until
	_, err := c.log.Last(ctx, machinelog.Records(c.from.Seq, c.Until), func(e *machinelog.Entry) bool {
		switch {
		case !isGivenUp(k, e.Record):
			return e.Seq <= c.seq && (e.Standalone() || e.Record.Recorded())
		case e.Seq > c.seq:
			until = min(until, e.Seq-1)
			return false
		}
		c.givenUp = e.Seq
		return true
	})
	if c.givenUp == 0 && until < c.Until {
		c.Until, c.end, c.before = until, nil, record.StateSum{}
	}
	return err
}
