//go:build slow

package inspect_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/view"
)

type drawnState struct {
	State   Table
	Picture string
	Error   string `json:"picture_error"`
}

func svgOf(content any) string {
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg">%v</svg>`, content)
}

func withViews(db *savepoint.DB, views ...inspect.View) http.Handler {
	return inspect.Handler(db, inspect.Options{Views: views})
}

// Each state gets its own picture, and what the function does to its argument has no effect.
func TestPicture_Mutation(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 3)
	h := withViews(db, inspect.PictureOf(func(g *Table) string {
		defer func() { g.Pot, g.Cards[0] = -100, "changed" }()
		return svgOf(g.Pot)
	}))
	for pots := []int{1, 3, 6}; len(pots) > 0; { // On a slow host, a batch may end early.
		row := decodeResponse[struct{ States []drawnState }](t, get(h, "states", "kind", "tables", "id", "a", "at", fmt.Sprint(4-len(pots)), "n", "3", "picture", "1"))
		require.NotEmpty(t, row.States)
		for _, st := range row.States {
			assert.Equal(t, svgOf(pots[0]), st.Picture)
			assert.Equal(t, pots[0], st.State.Pot)
			assert.Equal(t, "card 1", st.State.Cards[0])
			pots = pots[1:]
		}
	}
	assert.Equal(t, svgOf(6), decodeResponse[drawnState](t, get(h, "machine", "kind", "tables", "id", "a", "picture", "1")).Picture)
	assert.Equal(t, Table{"play", 6, []string{"card 1", "card 2", "card 3"}}, must(s.Load(t.Context(), "a")).Value)
}

func TestPicture_Errors(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 1)
	for want, svg := range map[string]string{
		"panicked: no ink":     "panic",
		`"hello", which is no`: "hello",
		`"<html/>", which is`:  "<html/>",
		"start with <svg xmln": "<svg></svg>",
		"xml.EscapeText":       svgOf("Tom & Jerry"),
		"close every element":  svgOf("<g>"),
		"invalid UTF-8":        svgOf("\xff"),
		"the limit is 1048576": svgOf(strings.Repeat("x", 1<<20)),
	} {
		h := withViews(db, inspect.PictureOf(func(*Table) string {
			if svg == "panic" {
				panic("no ink")
			}
			return svg
		}))
		st := decodeResponse[drawnState](t, get(h, "machine", "kind", "tables", "id", "a", "picture", "1"))
		assert.Contains(t, st.Error, want)
		assert.Empty(t, st.Picture, want)
		assert.Equal(t, 1, st.State.Pot, want)
	}
}

func TestPicture_Omitted(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 1)
	picture := inspect.PictureOf(func(*Table) string { return `<?xml version="1.0" encoding="UTF-8"?>` + svgOf("") })
	players := inspect.ViewOf(view.New(s, func(g *Table, _ string) int { return g.Pot }), func(*Table) map[string]string { return map[string]string{"ann": ""} })
	body := func(h http.Handler, query ...string) string {
		w := get(h, "machine", append(query, "kind", "tables", "id", "a")...)
		require.Equal(t, http.StatusOK, w.Code)
		return w.Body.String()
	}
	h := withViews(db, picture, players)
	assert.Contains(t, body(h, "picture", "1"), `"picture":`)
	assert.NotContains(t, body(h), "picture", "not requested")
	assert.NotContains(t, body(h, "picture", "1", "as", "ann"), "picture", "a player's view")
	assert.NotContains(t, body(withViews(db, inspect.PictureOf(func(*Table) string { return "" })), "picture", "1"), "picture", "empty")
	assert.NotContains(t, body(withViews(db, inspect.PictureOf(func(*Round) string { return svgOf("") })), "picture", "1"), "picture", "another type")
	assert.PanicsWithValue(t, "inspect: Options.Views contains two pictures of *inspect_test.Table: pass one", func() { withViews(db, picture, picture) })
}

func TestPicture_Keep(t *testing.T) {
	db, _ := tables(t)
	kept := must(keep.Register(db, keep.Kind[Table]{Name: "kept"}))
	game := &Table{}
	for game.Pot = 1; game.Pot < 3; game.Pot++ {
		must(kept.Save(t.Context(), "a", game))
	}
	h := withViews(db, inspect.PictureOf(func(g *Table) string { return svgOf(g.Pot) }))
	for _, at := range []string{"1", "2"} {
		assert.Equal(t, svgOf(at), decodeResponse[drawnState](t, get(h, "machine", "kind", "kept", "id", "a", "at", at, "picture", "1")).Picture)
	}
}
