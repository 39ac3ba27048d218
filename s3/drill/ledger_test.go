//go:build unix

package drill

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// A ledger records what one game server has reported.
type ledger struct {
	reports []move
	passes  []archived
	stored  time.Time // see message.Stored
}

func (l *ledger) add(m message) {
	switch {
	case m.Move != nil:
		l.reports = append(l.reports, *m.Move)
	case m.Archived != nil:
		l.passes = append(l.passes, *m.Archived)
	case m.Stored.After(l.stored):
		l.stored = m.Stored
	}
}

func (m move) acknowledged() bool { return !m.Ended.IsZero() && m.Err == nil }

func (m move) rejected() bool { return m.Err != nil }

func (l ledger) moves(keep func(move) bool) []move {
	return slices.DeleteFunc(slices.Clone(l.reports), func(m move) bool { return !keep(m) })
}

// acknowledgedSince returns the acknowledged moves that began after t.
func (l ledger) acknowledgedSince(t time.Time) []move {
	return l.moves(func(m move) bool { return m.acknowledged() && m.Began.After(t) })
}

func (l ledger) archivedBefore(t time.Time) (games int) {
	for _, pass := range l.passes {
		if pass.Ended.Before(t) {
			games += pass.Games
		}
	}
	return games
}

// assertRecovered checks the games of a server's successor, given the games with which the server
// began. Every game must be a prefix of what was played, and must include each move that was
// acknowledged before the time safe.
func (l ledger) assertRecovered(t testing.TB, began, got map[string]gameView, safe time.Time) {
	t.Helper()
	least := cardsOf(began)
	most := maps.Clone(least)
	for _, m := range l.reports {
		switch {
		case m.Ended.IsZero():
			most[m.Game] = m.Cards
		case m.rejected() && m.Cards != nil:
			most[m.Game] = m.Cards[:len(m.Cards)-1]
		case m.acknowledged() && m.Ended.Before(safe):
			least[m.Game] = m.Cards
		}
	}
	for id, cards := range least {
		assert.GreaterOrEqual(t, len(got[id].Cards), len(cards), "%s has lost moves", id)
	}
	for id, g := range got {
		if assert.NoError(t, g.Err.err(), id) && assert.NotEmpty(t, g.Cards, id) {
			assert.Equal(t, most[id][:min(len(g.Cards), len(most[id]))], g.Cards, "%s is not a prefix of what was played", id)
		}
	}
	assert.GreaterOrEqual(t, len(archivedIn(got)), len(archivedIn(began))+l.archivedBefore(safe), "archived games")
	if t.Failed() {
		t.FailNow()
	}
}

func cardsOf(games map[string]gameView) map[string][]string {
	cards := map[string][]string{}
	for id, g := range games {
		cards[id] = g.Cards
	}
	return cards
}

// archivedIn returns the IDs of the archived games, in order.
func archivedIn(games map[string]gameView) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(games)), func(id string) bool { return len(games[id].Records) > 0 })
}
