package projection

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Sweeps remembers when a leaderboard last compared its results with all games, so that it need not
// do so at each start.
type Sweeps struct {
	Notes notes.Store
	Name  string       // of the projection
	Rules string       // what decides which games count; a sweep under other rules has to be repeated
	Eras  []engine.Era // as of the opening of the database

	// Balance returns the number of finished games minus the number of markers. Finishing a game and
	// counting it leaves that unchanged. It stands in for Eras where processes share an era.
	Balance func(context.Context) (int64, error)
}

type lastSweep struct {
	Ended   int64 // microseconds since 1970
	Rules   string
	Balance int64  // need not be 0, because an unfinished game can have a marker
	Era     uint64 // the ID of the latest era in which the leaderboard ran with no sweep outstanding
	// Skips increases whenever games are skipped, and Retried is its value when the sweep began. With
	// a flag, a sweep could erase what another goroutine or process has skipped in the meantime.
	Skips, Retried uint64
}

var sweepNote = notes.Declare[lastSweep](notes.Spec{Name: record.NoteLeaderboard, What: "the time of a leaderboard's latest sweep", IfCorrupt: notes.Ignore})

// Rules returns the value of Sweeps.Rules. The word "nameless" sets it apart from the rules of the
// releases that stored names in the scores.
func Rules(games string, version uint64, final map[string]bool, markers string) string {
	return fmt.Sprintln(games, version, "nameless", final, markers)
}

// Declare stores that the leaderboard exists, unless that is known. It leaves a sweep due.
func (s Sweeps) Declare(ctx context.Context) error {
	return sweepNote.Of(s.Name).Update(ctx, s.Notes, func(last *lastSweep) error {
		if last.Rules == "" {
			last.Rules = s.Rules
		}
		return nil
	})
}

// Leaderboards returns the leaderboards of a kind: the kind of each one's markers, by the name of its
// projection. all holds the names of the stored notes.
func Leaderboards(ctx context.Context, store notes.Store, all []string, games string) (map[string]string, error) {
	markers := map[string]string{}
	for _, note := range all {
		name, ok := strings.CutPrefix(note, record.NoteLeaderboard)
		if !ok {
			continue
		}
		last, err := sweepNote.Of(name).Read(ctx, store)
		if err != nil {
			return nil, err
		}
		if rules, kind, ok := strings.CutLast(last.Rules, "] "); ok && strings.HasPrefix(rules, games+" ") {
			markers[name] = strings.TrimSuffix(kind, "\n")
		}
	}
	return markers, nil
}

// DueIn returns the time until the latest sweep has the given age. It returns 0 if there is another
// reason to sweep, or if that is unknown.
func (s Sweeps) DueIn(ctx context.Context, maxAge time.Duration) time.Duration {
	last, err := sweepNote.Of(s.Name).Read(ctx, s.Notes)
	age := time.Since(time.UnixMicro(last.Ended))
	if err != nil || age < 0 || last.Rules != s.Rules || last.Skips != last.Retried || s.othersWroteAfter(last.Era) {
		return 0
	}
	if balance, err := s.Balance(ctx); err != nil || balance != last.Balance {
		return 0
	}
	// If this fails, the next start sweeps.
	_ = sweepNote.Of(s.Name).Update(ctx, s.Notes, func(last *lastSweep) error {
		last.Era = s.era().ID
		return nil
	})
	return max(0, maxAge-age)
}

// era returns the era of this process.
func (s Sweeps) era() (current engine.Era) {
	if n := len(s.Eras); n > 0 {
		current = s.Eras[n-1]
	}
	return current
}

// othersWroteAfter reports whether anything may have been written between an era and the current one.
// Such a process, whether a command or another release, may have left games uncounted.
func (s Sweeps) othersWroteAfter(id uint64) bool {
	i := slices.IndexFunc(s.Eras, func(e engine.Era) bool { return e.ID == id })
	return i < 0 || (i+1 < len(s.Eras) && s.Eras[i+1].After != s.era().After)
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
		*last = lastSweep{Ended: time.Now().UnixMicro(), Rules: s.Rules, Balance: balance, Era: s.era().ID, Skips: last.Skips, Retried: before.Skips}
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
