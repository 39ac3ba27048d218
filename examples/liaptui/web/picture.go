package web

import (
	"encoding/xml"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/examples/liaptui/game"
)

// felt is the start of the SVG, with everything that is the same in all states.
const felt = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 660 250" font-family="Inter,system-ui,sans-serif" font-size="12" fill="#eef6f0">
<defs>
<radialGradient id="felt" r=".75"><stop stop-color="#2f7d5b"/><stop offset="1" stop-color="#17493a"/></radialGradient>
<radialGradient id="wood" cx=".38" cy=".3" r=".8"><stop stop-color="#fdf1d6"/><stop offset="1" stop-color="#dfbd82"/></radialGradient>
<g id="disc"><circle cy="1.5" r="11" fill="#8a6535"/><circle r="11" fill="url(#wood)"/></g>
</defs>
<rect width="660" height="250" rx="14" fill="url(#felt)"/>
<ellipse cx="330" cy="125" rx="116" ry="52" fill="#fff" fill-opacity=".06"/>
`

const gold = "#ffd666"

type point struct{ x, y int }

// The centers of each seat's plate and of its play, clockwise from the bottom.
var (
	plateAt = [game.Seats]point{{330, 211}, {112, 125}, {330, 39}, {548, 125}}
	playAt  = [game.Seats]point{{330, 158}, {272, 125}, {330, 91}, {388, 125}}
)

// Picture draws a game as SVG for inspect.PictureOf, with all hands open. A piece shows its points.
func Picture(g *game.Game) string {
	var c canvas
	c.WriteString(felt)
	if g.Round > 0 {
		c.text(point{18, 30}, `font-size="15" font-weight="600"`, fmt.Sprint("Round ", g.Round))
	}
	c.text(point{18, 48}, `opacity=".8"`, caption(g))
	for seat := range g.Players {
		c.plate(plateAt[seat], &g.Players[seat], seat == g.ToMove || slices.Contains(g.Winners, seat))
	}
	best, err := g.TurnWinner()
	for _, p := range g.Plays {
		at, step := playAt[p.Seat], min(24, 108/max(1, len(p.Pieces))) // Large sets overlap.
		width := step * (len(p.Pieces) - 1)
		if err == nil && p.Seat == best {
			c.printf(`<rect x="%d" y="%d" width="%d" height="30" rx="15" fill="none" stroke="%s" stroke-width="1.5"/>`, at.x-width/2-15, at.y-14, width+30, gold)
		}
		c.pieces(point{at.x - width/2, at.y}, step, p.Pieces)
	}
	return c.String() + "</svg>"
}

func caption(g *game.Game) string {
	text := strings.ReplaceAll(g.Phase, "_", " ")
	if g.Phase == game.Turn {
		text = fmt.Sprint("turn ", g.Turn)
	}
	if g.Multiplier > 1 {
		text += fmt.Sprint(", points × ", g.Multiplier)
	}
	return text
}

// A canvas collects SVG elements.
type canvas struct{ strings.Builder }

func (c *canvas) printf(format string, args ...any) { fmt.Fprintf(c, format, args...) }

// text escapes its content, which may be a player's name.
func (c *canvas) text(at point, attributes, content string) {
	c.printf(`<text x="%d" y="%d" %s>`, at.x, at.y, attributes)
	_ = xml.EscapeText(c, []byte(content)) // A Builder does not fail.
	c.WriteString("</text>")
}

// plate draws a player's name, piles, score and hand.
func (c *canvas) plate(at point, p *game.Player, lit bool) {
	outline := "none"
	if lit {
		outline = gold
	}
	c.printf(`<rect x="%d" y="%d" width="204" height="58" rx="10" fill="#06231a" fill-opacity=".5" stroke="%s" stroke-width="1.5"/>`, at.x-102, at.y-29, outline)
	name := p.Name
	if name == "" {
		name = "Free seat"
	} else if runes := []rune(name); len(runes) > 11 {
		name = string(runes[:10]) + "…"
	}
	c.text(point{at.x - 93, at.y - 11}, `font-weight="600"`, name)
	score := fmt.Sprint(p.Score, " pts")
	if p.Declared != game.Undeclared {
		score = fmt.Sprintf("%d/%d piles · %s", p.Piles, p.Declared, score)
	}
	c.text(point{at.x + 93, at.y - 11}, `text-anchor="end" font-size="11" opacity=".85"`, score)
	c.pieces(point{at.x - 84, at.y + 10}, 24, p.Hand)
}

// pieces draws a row of pieces, with the first one at a point.
func (c *canvas) pieces(at point, step int, pieces []game.Piece) {
	for i, p := range pieces {
		x, ink := at.x+i*step, "#23262b"
		if p.Red() {
			ink = "#b3261e"
		}
		c.printf(`<use href="#disc" x="%d" y="%d"/>`, x, at.y)
		c.text(point{x, at.y + 4}, `text-anchor="middle" font-size="11" font-weight="700" fill="`+ink+`"`, fmt.Sprint(p.Points()))
	}
}
