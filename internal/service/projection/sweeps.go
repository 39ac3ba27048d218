package projection

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Sweeps remembers when a leaderboard last compared its results with all games, so that it need not
// do so at each start.
type Sweeps struct {
	Notes notes.Store
	Name  string // of the projection
	Rules string // what decides which games count; a sweep under other rules has to be repeated

	// Balance returns the number of finished games minus the number of markers. Finishing a game and
	// counting it leaves that unchanged, so it shows what releases without this note have missed.
	Balance    func(context.Context) (int64, error)
	PurgeAfter time.Duration // of the games
}

type lastSweep struct {
	Ended   int64 // microseconds since 1970
	Rules   string
	Balance int64 // need not be 0, because an unfinished game can have a marker
	// Skips increases whenever games are skipped, and Retried is its value when the sweep began. With
	// a flag, a sweep could erase what another goroutine or process has skipped in the meantime.
	Skips, Retried uint64
}

var sweepNote = notes.Declare[lastSweep](notes.Spec{Name: record.NoteLeaderboard, What: "the time of a leaderboard's latest sweep", IfCorrupt: notes.Ignore})

// DueIn returns the time until the latest sweep has the given age. It returns 0 if there is another
// reason to sweep, or if that is unknown.
func (s Sweeps) DueIn(ctx context.Context, maxAge time.Duration) time.Duration {
	// A purge or a reused ID can hide a missed game from the balance. Such a game must not expire
	// before the next sweep.
	if s.PurgeAfter > 0 && s.PurgeAfter < 2*maxAge {
		return 0
	}
	last, err := sweepNote.Of(s.Name).Read(ctx, s.Notes)
	age := time.Since(time.UnixMicro(last.Ended))
	if err != nil || age < 0 || last.Rules != s.Rules || last.Skips != last.Retried {
		return 0
	}
	if balance, err := s.Balance(ctx); err != nil || balance != last.Balance {
		return 0
	}
	return max(0, maxAge-age)
}

// Do calls sweep, and records it if it succeeds.
func (s Sweeps) Do(ctx context.Context, sweep func(context.Context) error) error {
	note := sweepNote.Of(s.Name)
	before, err := note.Read(ctx, s.Notes)
	if err != nil {
		return err
	}
	if err := sweep(ctx); err != nil {
		return err
	}
	balance, err := s.Balance(ctx)
	if err != nil {
		return err
	}
	return note.Update(ctx, s.Notes, func(last *lastSweep) error {
		*last = lastSweep{Ended: time.Now().UnixMicro(), Rules: s.Rules, Balance: balance, Skips: last.Skips, Retried: before.Skips}
		return nil
	})
}

// Skipped records that games could not be counted, which makes a sweep due.
func (s Sweeps) Skipped(ctx context.Context) error {
	return sweepNote.Of(s.Name).Update(ctx, s.Notes, func(last *lastSweep) error {
		last.Skips++
		return nil
	})
}
