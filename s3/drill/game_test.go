//go:build unix

package drill

import (
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
)

const (
	// The kinds of games. A game's ID is its kind and a counter, such as "erasable-00017", so a
	// replacement server reuses the IDs of games that the backup did not receive.
	ordinary = "ordinary"
	erasable = "erasable"

	movesPerGame = 10
	// plaintext is part of every move. An encrypted backup must not contain it.
	plaintext = "QueenOfHearts"
)

var kinds = []string{ordinary, erasable}

func kindOf(id string) string {
	kind, _, _ := strings.Cut(id, "-")
	return kind
}

type game struct{ Cards []string }

type played struct{ Card string }

func (p played) Apply(g *game, _ savepoint.Meta) error {
	g.Cards = append(g.Cards, p.Card)
	return nil
}

// gameKind returns a kind whose finished games are archived by the second retention pass.
func gameKind(name string) savepoint.Kind[game] {
	return savepoint.Kind[game]{
		Name:       name,
		Events:     savepoint.Events[game]{"played": played{}},
		Unrecorded: true,
		Phase: func(g *game) string {
			if len(g.Cards) < movesPerGame {
				return "playing"
			}
			return "over"
		},
		Final:     []string{"over"},
		Retention: savepoint.RetentionPolicy{ArchiveAfter: time.Millisecond},
		Erasable:  name == erasable,
	}
}
