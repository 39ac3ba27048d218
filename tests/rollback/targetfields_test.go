//go:build slow

package rollback_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
)

type (
	// widerGame is notedGame with an added field.
	widerGame struct {
		Raises, Extra int
		Note          string
	}
	widened struct{ N int }
)

func (e widened) Apply(g *widerGame, _ sp.Meta) error {
	g.Raises, g.Note = g.Raises+e.N, "new"
	return nil
}

// Down produces Note for 2.1.0, which the database has skipped. 2.0.0 lacks that field.
func TestTargetField_OfASkippedMiddleVersion(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
	target := sp.Kind[notedGame]{Name: "dice", Version: v1, Events: sp.Events[notedGame]{"raised": noted{}}, Unrecorded: true}
	playOnce(t, path, target, noted{1})
	rename, same := newer.Migrations[:1:1], func(d sp.Doc) (sp.Doc, error) { return d, nil }
	playOnce(t, path, sp.Kind[oldGame]{Name: "dice", Version: v2, Without: []string{"Note"}, Events: sp.Events[oldGame]{"bid": raised{}}, Unrecorded: true, Migrations: rename}, raised{1})

	games := open(t, path, sp.Kind[notedGame]{Name: "dice", Version: sp.V(3, 0, 0), Events: sp.Events[notedGame]{"bid": noted{}}, Unrecorded: true,
		Migrations: append(rename, sp.Migration{From: sp.V(2, 1, 0), To: sp.V(3, 0, 0), Up: same, Down: same})})
	must(games.Append(ctx, "g", noted{1}))
	must(games.Migrate(ctx, back))
	require.NoError(t, games.DB().Close())

	assert.Equal(t, notedGame{1, "new"}, must(open(t, path, target).Load(ctx, "g")).Value)
}

// A release without Note was withdrawn, so the shape that was recorded last is not the one in use.
func TestTargetField_AfterAWithdrawnRelease(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
	target := sp.Kind[notedGame]{Name: "dice", Version: v1, Events: sp.Events[notedGame]{"raised": noted{}}, Unrecorded: true}
	playOnce(t, path, target, noted{1})
	withdrawn := older
	withdrawn.Without = []string{"Note"}
	withdrawn.Phase, withdrawn.Legal = nil, nil
	playOnce(t, path, withdrawn, raised{1})
	old := open(t, path, target)
	must(old.Append(ctx, "g", noted{1}))
	require.NoError(t, old.DB().Close())

	games := open(t, path, sp.Kind[widerGame]{Name: "dice", Version: v2, Events: sp.Events[widerGame]{"bid": widened{}}, Unrecorded: true, Migrations: newer.Migrations[:1:1]})
	must(games.Append(ctx, "g", widened{1}))
	must(games.Migrate(ctx, back))
	require.NoError(t, games.DB().Close())

	assert.Equal(t, notedGame{2, "new"}, must(open(t, path, target).Load(ctx, "g")).Value)
}

// playOnce runs a release for one move, so that the database records its shapes.
func playOnce[S any](t *testing.T, path string, k sp.Kind[S], move sp.Event[S]) {
	games := open(t, path, k)
	must(games.Append(t.Context(), "other", move))
	require.NoError(t, games.DB().Close())
}
