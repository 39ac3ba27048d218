package maintain

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A restart does not change the past of a recorded kind, so its sweep follows the calendar.
const sweepEvery = 7 * 24 * time.Hour

// A lastSweep describes the latest sweep of a recorded kind's verification.
type lastSweep struct {
	Began int64 // in Unix seconds
	Release
	Repeat bool // after each start; see Machines.Verify
}

// A Release identifies the code that decodes and migrates a kind's recorded states.
type Release struct{ Version, Shape uint64 }

var sweptNote = notes.Declare[lastSweep](notes.Spec{Name: record.NoteSwept, What: "the time of a kind's latest verification", IfCorrupt: notes.Ignore})

// renewWeekly starts a sweep of the verification, if the previous one has ended and began a week ago,
// or if this process may come to another result.
func (k *Kind) renewWeekly(ctx context.Context) error {
	c := k.of.env.Catalog
	note := sweptNote.Of(k.Stored)
	last, err := note.Read(ctx, c.Notes)
	if err != nil {
		return err
	}
	now := c.Now()
	isRecent := func(began int64) bool {
		age := now.Sub(time.Unix(began, 0))
		return began != 0 && age >= 0 && age < sweepEvery // The clock may have been set back.
	}
	due := k.verified.ended() && !isRecent(k.swept) && !isRecent(last.Began)
	mayDiffer := !k.begun && (last.Repeat || last.Release != k.machines.Release())
	if !due && !mayDiffer {
		return nil
	}
	next := lastSweep{now.Unix(), k.machines.Release(), last.Repeat && !k.verified.ended()}
	if err := k.verified.renew(ctx); err != nil {
		return err
	}
	k.swept = next.Began
	if k.verified.stored { // Otherwise a restart would lose the sweep, and has to repeat it.
		_ = note.Write(ctx, c.Notes, next) // After a failure, the next process sweeps early.
	}
	return nil
}

// repeatAfterStart makes the next process begin a sweep. If the note cannot be written, that process
// waits for the weekly sweep.
func (k *Kind) repeatAfterStart(ctx context.Context) {
	_ = sweptNote.Of(k.Stored).Update(ctx, k.of.env.Catalog.Notes, func(s *lastSweep) error {
		s.Repeat = true
		return nil
	})
}
