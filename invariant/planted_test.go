package invariant_test

import (
	"slices"

	"github.com/liap-tui/savepoint/examples/liaptui/game"
)

// corruption is a bug in one event's Apply. It is triggered by the first such event, from the third
// round on, for which it changes the state.
type corruption struct {
	name, event string
	do          func(g *game.Game, past history)
}

// history is the states of a game so far.
type history []game.Game

// round returns the first state of round n's declaration phase.
func (h history) round(n int) *game.Game {
	g := h[slices.IndexFunc(h, func(g game.Game) bool { return g.Round == n && g.Phase == game.Declaration })].Clone()
	return &g
}

// ago returns the state n events ago.
func (h history) ago(n int) *game.Game {
	g := h[len(h)-n].Clone()
	return &g
}

func swap[T any](a, b *T) { *a, *b = *b, *a }

func setPoints(p *game.Player, round, points int) {
	p.Score += points - p.Points[round]
	p.Points[round] = points
}

func staleHands(g *game.Game, h history) {
	for i, p := range h.round(g.Round - 1).Players {
		g.Players[i].Hand = p.Hand
	}
}

// plain corruptions go unnoticed only in a kind without Validate. The example's Validate counts
// every piece and every point, and rejects them.
var plain = []corruption{
	{"a piece twice in a hand", "dealt", func(g *game.Game, _ history) { g.Players[0].Hand[1] = g.Players[0].Hand[0] }},
	{"a piece in two hands", "declared", func(g *game.Game, _ history) { g.Players[1].Hand[0] = g.Players[2].Hand[0] }},
	{"a piece on the table and in a hand", "played", func(g *game.Game, _ history) { g.Plays[0].Pieces[0] = g.Players[g.ToMove].Hand[0] }},
	{"a piece twice in a pile", "turn_scored", func(g *game.Game, _ history) { p := g.Players[g.Leader]; p.Taken[1] = p.Taken[0] }},
	{"a ninth piece", "dealt", func(g *game.Game, _ history) { p := &g.Players[3]; p.Hand = append(p.Hand, p.Hand[7]) }},
	{"a score that is not updated", "round_scored", func(g *game.Game, h history) { g.Players[0].Score = h.ago(1).Players[0].Score }},
	{"a score from round 2", "played", func(g *game.Game, h history) { g.Players[1].Score = h.round(2).Players[1].Score }},
	{"a score from round 1", "dealt", func(g *game.Game, _ history) { g.Players[2].Score = 0 }},
	{"score and points from round 2", "round_scored", func(g *game.Game, h history) {
		old := h.round(2).Players[3]
		g.Players[3].Score, g.Players[3].Points = old.Score, old.Points
	}},
	{"points from round 1", "round_scored", func(g *game.Game, _ history) { p := g.Players[0].Points; p[len(p)-1] = p[0] }},
	{"seat 4 is to move", "played", func(g *game.Game, _ history) { g.ToMove = 4 }},
	{"nobody is to declare", "declared", func(g *game.Game, _ history) { g.ToMove = -1 }},
	{"seat 7 leads", "turn_scored", func(g *game.Game, _ history) { g.Leader = 7 }},
	{"seat 4 starts", "round_scored", func(g *game.Game, _ history) { g.Starter = 4 }},
	{"seat 5 has played", "played", func(g *game.Game, _ history) { g.Plays[0].Seat = 5 }},
	{"a hand keeps what was played", "played", func(g *game.Game, h history) { g.Players[g.Leader].Hand = h.ago(1).Players[g.Leader].Hand }},
	{"a hand from before the turn", "turn_scored", func(g *game.Game, h history) { g.Players[1].Hand = h.ago(5).Players[1].Hand }},
	{"a hand from the last deal", "dealt", func(g *game.Game, h history) { g.Players[2].Hand = h.round(2).Players[2].Hand }},
	{"a hand from the first deal", "declared", func(g *game.Game, h history) { g.Players[0].Hand = h.round(1).Players[0].Hand }},
	{"a hand after the round", "round_scored", func(g *game.Game, h history) { g.Players[3].Hand = h.round(3).Players[3].Hand }},
}

// subtle corruptions pass the example's Validate.
var subtle = []corruption{
	{"a piece twice in the last turn", "played", func(g *game.Game, _ history) {
		if g.Last != nil {
			g.Last[1].Pieces[0] = g.Last[0].Pieces[0]
		}
	}},
	{"the red general twice in the last turn", "turn_scored", func(g *game.Game, _ history) {
		g.Last[0].Pieces[0], g.Last[1].Pieces[0] = game.RedGeneral, game.RedGeneral
	}},
	{"a play twice in the last turn", "turn_scored", func(g *game.Game, _ history) { g.Last[1] = g.Last[0] }},
	{"two hands trade a piece", "played", func(g *game.Game, _ history) { swap(&g.Players[0].Hand[0], &g.Players[1].Hand[0]) }},
	{"a taken piece returns to a hand", "turn_scored", func(g *game.Game, _ history) { p := g.Players[g.Leader]; swap(&p.Hand[0], &p.Taken[0]) }},
	{"points of round 1 for round 2", "played", func(g *game.Game, _ history) { p := &g.Players[0]; setPoints(p, 1, p.Points[0]) }},
	{"points of round 3 for round 1", "round_scored", func(g *game.Game, _ history) { p := &g.Players[1]; setPoints(p, 0, p.Points[2]) }},
	{"two players trade scores", "round_scored", func(g *game.Game, _ history) {
		swap(&g.Players[0].Score, &g.Players[1].Score)
		swap(&g.Players[0].Points, &g.Players[1].Points)
	}},
	{"all scores and the round go back", "round_scored", func(g *game.Game, h history) {
		g.Round = 2
		for i, p := range h.round(2).Players {
			g.Players[i].Score, g.Players[i].Points = p.Score, p.Points
		}
	}},
	{"a multiplier without a redeal", "declared", func(g *game.Game, _ history) { g.Multiplier, g.Redealer = g.Multiplier+1, g.Starter }},
	{"seat 4 played in the last turn", "turn_scored", func(g *game.Game, _ history) { g.Last[2].Seat = 4 }},
	{"a fifth play in the last turn", "turn_scored", func(g *game.Game, _ history) { g.Last = append(g.Last, game.Play{Seat: -1}) }},
	{"two players trade seats", "dealt", func(g *game.Game, _ history) { swap(&g.Players[1].Name, &g.Players[2].Name) }},
	{"a person moves to another seat", "played", func(g *game.Game, _ history) { g.People[0].Seat = (g.People[0].Seat + 1) % 4 }},
	{"another starter", "turn_scored", func(g *game.Game, _ history) { g.Starter = (g.Starter + 1) % 4 }},
	{"all hands from the last deal", "declared", staleHands},
	{"all hands from the last deal at the start", "round_started", staleHands},
	{"a play is lost", "played", func(g *game.Game, h history) { *g = *h.ago(1) }},
	{"the hands and the table from before the turn", "turn_scored", func(g *game.Game, h history) { *g = *h.ago(5) }},
	{"two players trade hands", "turn_scored", func(g *game.Game, _ history) { swap(&g.Players[2].Hand, &g.Players[3].Hand) }},
}
