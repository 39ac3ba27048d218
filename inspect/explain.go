package inspect

import (
	"context"
	"errors"
	"fmt"
	"net/url"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/keystore"
)

// The sentences that say why a state cannot be shown.
const (
	whyNoView       = "This player has no view of the game at this move."
	whyViewFails    = "The game's code fails when it computes this player's view."
	whyNewer        = "This state needs data that a newer release wrote, and this release cannot read it."
	whyRules        = "The rules have changed since this move was played, and the state that the players saw was not stored."
	whyNoMigration  = "This state was written by an older version of the game, and this release has no migration for it."
	whyMigration    = "This state was written by an older version of the game, and its migration fails."
	whyShape        = "The stored data is intact, but no longer fits the game's Go types."
	whyPanic        = "The stored data is intact, but the game's code panics when it rebuilds this state."
	whyProgram      = "The stored data is intact, but the game's code fails when it rebuilds this state."
	whyKey          = "This state is encrypted with a key that is not available."
	whyCorrupt      = "Stored data that this state needs is corrupt or missing."
	whyDiscarded    = "A recovery discarded the moves that lead to this state."
	whyCompacted    = "The moves that lead to this state were compacted or moved to an archive."
	whyDeleted      = "The game had been deleted at this point."
	whyNotFound     = "There is no game with this kind and ID."
	whyNotStarted   = "The game had not started at this point."
	whyNotKept      = "Only some states of this game are stored, and this is not one of them."
	whyNoState      = "The game had no state at this point when it was requested."
	whyUnregistered = "This state is not stored, and rebuilding it requires the game's Go code, which this program lacks."
	whyUnavailable  = "The database is not answering at the moment."
	whyServer       = "The running server cannot rebuild this state, and its error message gives the reason."
	whyUnknown      = "This state cannot be rebuilt because of an unexpected error."
)

// causes maps errors to sentences. The first match counts, because an error can match several: a
// failure of the game's code, for example, also matches whatever error that code returned.
var causes = []struct {
	matches func(error) bool
	why     string
}{
	{is(errs.ErrOtherRules), whyRules},
	{is(savepoint.ErrNewer), whyNewer},
	{is(savepoint.ErrNoMigration), whyNoMigration},
	{as[*savepoint.MigrationError], whyMigration},
	{is(savepoint.ErrShape), whyShape},
	{as[*savepoint.PanicError], whyPanic},
	{is(savepoint.ErrProgram), whyProgram},
	{is(savepoint.ErrKey), whyKey},
	{is(keystore.ErrNoKey), whyKey},
	{is(savepoint.ErrCorrupt), whyCorrupt},
	{isDiscarded, whyDiscarded},
	{as[*savepoint.GapError], whyCorrupt},
	{is(savepoint.ErrCompacted), whyCompacted},
	{is(savepoint.ErrNoPoint), whyNoState},
	{is(savepoint.ErrDeleted), whyDeleted},
	{is(savepoint.ErrNotFound), whyNotFound},
	{is(savepoint.ErrBadID), whyNotFound},
	{is(savepoint.ErrUnsupported), whyUnregistered},
	{is(savepoint.ErrClosed), whyUnavailable},
	{is(savepoint.ErrUnavailable), whyUnavailable},
	{is(savepoint.ErrBusy), whyUnavailable},
}

func is(target error) func(error) bool {
	return func(err error) bool { return errors.Is(err, target) }
}

func as[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

func isDiscarded(err error) bool {
	g, ok := errors.AsType[*savepoint.GapError](err)
	return ok && g.Why == nil
}

// A viewError means that a state was rebuilt, but a player's view of it is not available.
type viewError struct{ error }

func (e viewError) Unwrap() error { return e.error }

// An explainedError is the error for a state that cannot be shown, with one sentence for the user.
type explainedError struct {
	error
	why string
}

func (e explainedError) Unwrap() error { return e.error }

// explain adds a sentence to err, the error for the state at a point of the machine that q names.
func (h *handler) explain(ctx context.Context, q url.Values, at moment, err error) explainedError {
	why := whyOf(err)
	if why == whyNoState {
		why = h.whyNoPoint(ctx, q, at)
	}
	// Not every error keeps its identity on its way through the admin socket.
	if h.isServed() && (why == whyNoState || why == whyUnknown) {
		why = whyServer
	}
	return explainedError{err, why}
}

// whyOf returns the sentence for an error that needs no knowledge of the point.
func whyOf(err error) string {
	if as[viewError](err) && as[requestError](err) {
		return whyNoView
	}
	if as[viewError](err) {
		return whyViewFails
	}
	for _, c := range causes {
		if c.matches(err) {
			return c.why
		}
	}
	return whyUnknown
}

// whyNoPoint returns the sentence for a point that does not exist, or whose state is not kept.
func (h *handler) whyNoPoint(ctx context.Context, q url.Values, at moment) string {
	head, ok := h.head(ctx, q.Get("kind"), q.Get("id"))
	if !ok {
		return whyNotFound
	}
	seq := h.seqAt(ctx, &head, at)
	switch {
	case seq > head.Seq:
		return fmt.Sprintf("There is no move %d, because the game's latest move is %d.", seq, head.Seq)
	case at.time.IsZero() && seq == 0:
		return whyNotStarted
	case !at.time.IsZero() && at.time.Before(head.Created):
		return whyNotStarted
	case seq <= h.base(ctx, &head):
		return whyNotKept
	case !h.isServed() && !h.isRegistered(ctx, head.Kind):
		return whyUnregistered
	}
	return whyNoState // The game may have reached the point since.
}

// isServed reports whether a running server rebuilds the states, over its admin socket.
func (h *handler) isServed() bool {
	_, ok := contract.As[server](bridge.Of(h.db).Engine())
	return ok
}

func (h *handler) isRegistered(ctx context.Context, name string) bool {
	kinds, _ := h.db.Kinds(ctx) // The kind's machine has just been read.
	for i := range kinds {
		if kinds[i].Name == name {
			return kinds[i].Registered
		}
	}
	return false
}
