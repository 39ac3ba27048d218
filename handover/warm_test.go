//go:build unix && slow

package handover_test

import (
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// An opening is a move that counts its applications in openings.
type opening move

var openings atomic.Int64

func (o opening) Apply(g *game, m savepoint.Meta) error {
	openings.Add(1)
	return move(o).Apply(g, m)
}

func TestServe_StartsWarm(t *testing.T) {
	h, ctx := newHost(t), t.Context()
	started := make(chan *savepoint.Store[game], 1)
	r := release{
		Name: "old",
		kind: func(k *savepoint.Kind[game]) {
			k.Strategy, k.Events["opening"] = savepoint.EventSourced, opening{}
			k.Labels = func(g *game) []string { return append([]string{}, g.Moves...) }
		},
		routes: func(_ *http.ServeMux, games *savepoint.Store[game]) { started <- games },
	}
	old := h.run(r)
	games := <-started
	list := func(label string) (ids []string) {
		for head, err := range games.List(ctx, savepoint.ListOptions{Label: label}) {
			require.NoError(t, err)
			ids = append(ids, head.ID)
		}
		return ids
	}
	_, err := games.Append(ctx, "g", opening{"early"})
	require.NoError(t, err)
	require.Equal(t, []string{"g"}, list("early"))

	r.Name, r.PauseAt = "new", "rehearsed"
	next := h.run(r).awaitStep("rehearsed")
	require.Equal(t, "old 2", h.post("/move/late"))
	next.resume()
	require.NoError(t, old.wait())

	games = <-started
	openings.Store(0)
	g, err := games.Load(ctx, "g")
	require.NoError(t, err)
	assert.Equal(t, []string{"early", "late"}, g.Value.Moves)
	assert.Zero(t, openings.Load(), "the game was replayed from its start")
	assert.Equal(t, []string{"g"}, list("late"))
	next.stop()
}
