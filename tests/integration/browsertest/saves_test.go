package browsertest

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/keep"
)

// TestPage_Saves reads the history of a game of package keep that has long names and nested lists.
func TestPage_Saves(t *testing.T) {
	type player struct {
		Name                       string
		Score                      int
		HasAnsweredTheLastQuestion bool
	}
	type action struct{ Description, RequiresConfirmationFrom string }
	type room struct {
		IsEnvidoFinished, IsWaitingForTheOpponentsAnswer bool

		Players                []*player
		Turn                   *player
		Bids                   map[string]int
		PossibleActionsByRound [][]action
	}
	b := newTab(t)
	db, err := savepoint.Open(newPath(t), &savepoint.Options{Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	phase := func(r *room) string { // A new game can follow only a finished one.
		if r.IsWaitingForTheOpponentsAnswer {
			return "over"
		}
		return "on"
	}
	s, err := keep.Register(db, keep.Kind[room]{Name: "room", Phase: phase, Final: []string{"over"}})
	require.NoError(t, err)
	g := &room{Players: []*player{{Name: "ann"}, {Name: "Maximiliana Featherstonehaugh"}}, Bids: map[string]int{"ann": 1},
		PossibleActionsByRound: [][]action{{{"reveal a card", "nobody"}}, {{"fold", "nobody"}}}}
	save := func(opts ...savepoint.WriteOption) {
		_, err := s.Save(t.Context(), "r", g, opts...)
		require.NoError(t, err)
	}
	g.Turn = g.Players[0]
	save()
	g.Players[1].Score = 14
	save(savepoint.By("ann"))
	g.Bids["ann"], g.Turn, g.IsWaitingForTheOpponentsAnswer = 2, g.Players[1], true
	g.PossibleActionsByRound[1][0].RequiresConfirmationFrom = "everyone at the table who has not yet answered the last question"
	save(savepoint.By("support"), savepoint.Because("<b>ticket</b> 12"))

	b.open(serve(t, inspect.Handler(db, inspect.Options{})) + "machine?kind=room&id=r")
	b.reads(".row:not(:first-child) .event", "Players[1].Score: 0 → 14", "<b>ticket</b> 12")
	b.reads(".because", "<b>ticket</b> 12")
	b.reads(".changes .path", `Bids["ann"]:`, "IsWaitingForTheOpponentsAnswer:", "PossibleActionsByRound[1][0].RequiresConfirmationFrom:", "Turn:")
	b.sees(".changes li", "Turn: &Players[0] → &Players[1]")
	assert.NotContains(t, value[string](b, `probe.text(document.body)`), "$")
	b.review("page-saves")
	for _, s := range []screen{phone, {"", 1400, 800, "light"}, desktop} {
		b.use(s)
		assert.Empty(t, value[[]string](b, `probe.all('.pairs dt, .sheet th[scope=row], .path > :is(span, b)').filter(e => {
			const range = new Range();
			range.selectNodeContents(e);
			return range.getClientRects().length > 1;
		}).map(probe.text)`), "broken names at %d pixels", s.width)
		assert.Greater(t, value[int](b, `probe.find('.what', 'everyone').clientWidth`), 250)
	}

	g = &room{}
	save()
	b.sees(".row .event", "(new game) Bids: null")
	b.sees("section.event", "A new game starts here")
	b.click("nav a", "Records")
	b.sees(".log td", `<b>ticket</b> 12 · Bids["ann"]: 1 → 2`)
}
