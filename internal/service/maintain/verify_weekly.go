package maintain

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A restart does not change the past of a recorded kind, so its sweep follows the calendar.
const sweepEvery = 7 * 24 * time.Hour

var sweptNote = notes.Declare[int64](notes.Spec{Name: record.NoteSwept, What: "the time of a kind's latest verification", IfCorrupt: notes.Ignore})

// renewWeekly starts a sweep of the verification, if the previous one has ended and began a week ago.
func (k *Kind) renewWeekly(ctx context.Context) error {
	c := k.of.env.Catalog
	now := c.Now()
	isRecent := func(began int64) bool {
		return began != 0 && now.Sub(time.Unix(began, 0)).Abs() < sweepEvery // The clock may have been set back.
	}
	if !k.verified.ended() || isRecent(k.swept) {
		return nil
	}
	note := sweptNote.Of(k.Stored)
	if began, err := note.Read(ctx, c.Notes); err != nil || isRecent(began) {
		return err
	}
	if err := k.verified.renew(ctx); err != nil {
		return err
	}
	k.swept = now.Unix()
	if k.verified.stored { // Otherwise a restart would lose the sweep, and has to repeat it.
		_ = note.Write(ctx, c.Notes, k.swept) // After a failure, the next process sweeps early.
	}
	return nil
}
