//go:build unix

package handover_test

import (
	"io/fs"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// The tests in this file change the file while neither process has it open.

// TestReleased_FileIsGone checks that neither process creates an empty database in place of the one
// that it was to take over.
func TestReleased_FileIsGone(t *testing.T) {
	h := newHost(t)
	old := h.run(release{Name: "old"})
	h.move(old)
	next := h.run(release{Name: "new", PauseAt: "may open"}).awaitStep("may open")
	require.NoError(t, os.Rename(h.path, h.path+".moved"))
	next.resume()
	await(t, "the new process exits or opens a file", func() bool { return next.exited() || next.reached("opened") })
	require.NoFileExists(t, h.path)
	assert.ErrorIs(t, next.wait(), fs.ErrNotExist)
	assert.ErrorIs(t, old.wait(), fs.ErrNotExist)
	assert.NoFileExists(t, h.path)
}

// TestReleased_AnotherProcessWritesAndCrashes checks that the new process lists a game by a move
// that the old one has not seen. That move is only in the journal, so the stored heads are still
// those that the old process left.
func TestReleased_AnotherProcessWritesAndCrashes(t *testing.T) {
	h, ctx := newHost(t), t.Context()
	started := make(chan *savepoint.Store[game], 1)
	r := release{
		Name: "old",
		kind: func(k *savepoint.Kind[game]) {
			k.Labels = func(g *game) []string { return []string{strconv.Itoa(len(g.Moves))} }
		},
		routes: func(_ *http.ServeMux, games *savepoint.Store[game]) { started <- games },
	}
	withMoves := func(games *savepoint.Store[game], n int) (ids []string) {
		for head, err := range games.List(ctx, savepoint.ListOptions{Label: strconv.Itoa(n)}) {
			require.NoError(t, err)
			ids = append(ids, head.ID)
		}
		return ids
	}
	h.move(h.run(r))
	require.Equal(t, []string{"g"}, withMoves(<-started, 1))
	r.Name, r.PauseAt = "new", "may open"
	next := h.run(r).awaitStep("may open")

	db, err := savepoint.Open(h.path, &savepoint.Options{Logger: noLog})
	require.NoError(t, err)
	s, err := r.register(db)
	require.NoError(t, err)
	_, err = s.games.Append(ctx, "g", move{strings.Repeat("x", 70<<10)}) // Open would checkpoint a smaller one.
	require.NoError(t, err)
	crashed, err := os.ReadFile(h.path)
	require.NoError(t, err)
	require.NoError(t, db.Close())
	require.NoError(t, os.WriteFile(h.path, crashed, 0o600))

	next.resume()
	next.awaitStep("serving")
	assert.Equal(t, []string{"g"}, withMoves(<-started, 2))
	next.stop()
}
