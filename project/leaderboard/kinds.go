package leaderboard

import (
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// This file defines what a leaderboard stores. Servers with a copy of the leaderboard of the
// WebSocket example 0.6.0 use the same machines, so no field, label or ID may change.

// A Score is the stored total of one player. Its machine has the player's ID. If no machine can
// have that ID, it has "sha256:" and the hash of the ID in hexadecimal.
type Score struct {
	// Name is empty in the score of a player, unless an earlier release has written it. The kind also
	// has a machine without wins for each player, whose Name lists the games that have the name.
	Name   string
	Wins   int
	Erased bool // see [Board.Erase]
}

// A Marker records whose score includes a game. It outlasts the game, which an import can bring back.
type Marker struct {
	Seq    uint64 // the game has been counted as of this record
	Winner string // the ID of the score; "" if nobody has won, or if the game is purged and its winner erased
}

// Kinds returns the kinds that [New] registers for the same names. Pass them to cli.Kind, and
// register them in a rehearsal that does not call New. Neither kind keeps a history or expires.
func Kinds(names *Names) (scores savepoint.Kind[Score], markers savepoint.Kind[Marker]) {
	n := names.withDefaults()
	return resultKind(n.Scores, scoreLabels), resultKind[Marker](n.Markers, nil)
}

// resultKind returns a kind whose machines are always in a final phase, so that a release without
// the kind can take over.
func resultKind[S any](name string, labels func(*S) []string) savepoint.Kind[S] {
	const phase = "counted"
	return savepoint.Kind[S]{
		Name:          name,
		Labels:        labels,
		Phase:         func(*S) string { return phase },
		Final:         []string{phase},
		FinalAsStored: true,
		Strategy:      savepoint.SnapshotOnly,
		Snapshot:      savepoint.SnapshotPolicy{Keep: 1},
		Retention:     savepoint.RetentionPolicy{PurgeAfter: -1},
	}
}

const (
	labelDigits = 7
	maxLabeled  = 9_999_999 // higher scores have the same labels
)

// scoreLabels returns each prefix of the padded number of wins, so that Top can search by digit.
func scoreLabels(s *Score) (labels []string) {
	if s.Wins <= 0 {
		return nil
	}
	padded := fmt.Sprintf("%0*d", labelDigits, min(s.Wins, maxLabeled))
	for i := range labelDigits {
		labels = append(labels, padded[:i+1])
	}
	return labels
}

// scoreID returns the ID of a player's score, or "" for no player.
func (b *Board) scoreID(player string) string {
	if player == "" || (b.inner.CheckID(player) == nil && !strings.HasPrefix(player, sourcesPrefix)) {
		return player
	}
	return bridge.HashedID(player)
}
