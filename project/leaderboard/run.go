package leaderboard

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/project"
	"github.com/liap-tui/savepoint/project/internal/fault"
)

// Run counts the games as they finish, until ctx is done or the database is closed. Once a day, it
// also looks for games that it has missed, and forgets the IDs of purged games. It does so when
// it starts too, if there may be any, as after a command or a release without the leaderboard has
// written to the database. Start it in a goroutine, in each process that shares the database.
//
// Run always returns an error, as [project.Run] does. If it cannot continue, it reports that in the
// database's log and in DB.Health.
func (b *Board) Run(ctx context.Context) error {
	var sweeps sync.WaitGroup
	defer sweeps.Wait()
	sweeping, stop := context.WithCancel(ctx)
	defer stop()
	sweeps.Go(func() { b.sweepDaily(sweeping) })

	return project.Run(ctx, b.db, b.names.Projection, b.handle, &project.Options{
		Kinds:  []string{b.games.Kind()},
		Logger: b.log,
		Aside:  b.newAside(ctx),
	})
}

// newAside returns the function for project.Options.Aside. A new leaderboard meets every archived
// game, so the function limits the warnings about them.
func (b *Board) newAside(ctx context.Context) func(savepoint.AnyRecord, error) error {
	var warned time.Time
	return func(r savepoint.AnyRecord, why error) error {
		if r.ID == "" { // A purge, a restore or an import leaves the scores correct.
			return nil
		}
		// The result may be readable without the record.
		if err := b.updateScoresOrSkip(ctx, r.ID); err != nil {
			return err
		}
		if !errors.Is(why, savepoint.ErrCompacted) {
			return nil
		}
		if time.Since(warned) >= time.Hour {
			warned = time.Now()
			b.log.Warn("games have lost records to compaction or archiving before a leaderboard read them: they still count, but an earlier game under a reused ID needs an archive; this is logged at most once an hour",
				"name", b.names.Projection, "kind", r.Kind, "first", r.ID)
		}
		return fault.ErrLogged
	}
}

// handle updates the scores for each game whose result the records may have changed.
func (b *Board) handle(ctx context.Context, records []savepoint.AnyRecord) error {
	var ids []string
	records = slices.DeleteFunc(records, func(r savepoint.AnyRecord) bool { return !b.mayChangeResult(&r.Meta) })
	for _, r := range records {
		if !slices.Contains(ids, r.ID) {
			ids = append(ids, r.ID)
		}
	}
	if err := b.updateScoresOrSkip(ctx, ids...); err != nil || len(ids) == 0 {
		return err
	}
	// project.Run reports a purge only if it has not read the records yet.
	games, err := b.inner.Tips(ctx, b.games.Kind(), ids)
	if err != nil && isFaultOfGame(ctx, err) { // It has been reported.
		return nil
	}
	if err == nil && slices.ContainsFunc(records, func(r savepoint.AnyRecord) bool { return b.wasPurged(ctx, &r.Meta, games[r.ID]) }) {
		b.log.Warn("a game was purged while a leaderboard read it: its win is lost, unless the purging process has the leaderboard too",
			"name", b.names.Projection, "kind", b.games.Kind())
		b.report(func(s *projection.Status) { s.Losses++ })
	}
	return err
}

// wasPurged reports whether the game that had a record is gone. now is the game that has its ID.
func (b *Board) wasPurged(ctx context.Context, r *savepoint.Meta, now exchange.Tip) bool {
	if now.Seq < r.Seq {
		return true
	}
	if now.Created.After(r.Time) { // The ID was reused, or the clock was set back.
		for stored := range b.db.Events(ctx, b.games.Kind(), r.ID, savepoint.EventRange{After: r.Seq - 1, To: r.Seq}) {
			return stored.Pos > r.Pos
		}
	}
	return false
}

// mayChangeResult reports whether a record may finish a game, or change a finished one.
func (b *Board) mayChangeResult(r *savepoint.Meta) bool {
	unsure := r.Upcast || r.Reason == record.Migrated // A migration or a rollback has another version's phases.
	return b.mayBeFinal(r.From, unsure) || b.mayBeFinal(r.To, unsure)
}

// isFaultOfGame reports whether err concerns one game, so that it is better to continue with the
// others than to wait.
func isFaultOfGame(ctx context.Context, err error) bool {
	return ctx.Err() == nil && !fault.Transient(err) && !fault.Fatal(err)
}

// skip reports a game that cannot be counted, in the log and in DB.Health.
func (b *Board) skip(id string, why error) {
	b.log.Error("a leaderboard cannot count a game, so its scores omit that result; it continues with the other games",
		"name", b.names.Projection, "kind", b.games.Kind(), "id", id, "error", why)
	b.report(func(s *projection.Status) { s.SetAside++ })
}

// report updates what DB.Stats and DB.Health know about the projection.
func (b *Board) report(update func(*projection.Status)) {
	if source, err := b.inner.OpenProjection(b.names.Projection); err == nil {
		source.(projection.Source[savepoint.AnyRecord]).Report(update)
	}
}

// position returns the position up to which Run has read the records, or 0 if that is unknown.
// project.Run reports the reason.
func (b *Board) position(ctx context.Context) uint64 {
	pos, err := b.db.FeedPos(ctx, b.names.Projection)
	if err != nil {
		return 0
	}
	return pos
}
