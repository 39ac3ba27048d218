package keep_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// A type without a lock already has a value in External, and a release names another one.
func TestAddedExternal_FindsCopiesOfALaterValue(t *testing.T) {
	type clan struct {
		Name string
		Gold int
	}
	type game struct {
		Phase string
		Clans map[int]*clan
	}
	first := &clan{"red", 1}
	for name, c := range map[string]struct {
		stored, added clan
		phase         string
		refused       bool
	}{
		"the same name":      {clan{"blue", 100}, clan{"blue", 70}, "on", true},
		"the same contents":  {clan{"", 100}, clan{"", 100}, "on", true},
		"another name":       {clan{"green", 100}, clan{"blue", 100}, "on", false},
		"other contents":     {clan{"", 100}, clan{"", 70}, "on", false},
		"in a finished game": {clan{"blue", 100}, clan{"blue", 100}, "over", false},
	} {
		t.Run(name, func(t *testing.T) {
			path := tempFile(t)
			k := keep.Kind[game]{Name: "game", External: map[string]any{"first": first},
				Phase: func(g *game) string { return g.Phase }, Final: []string{"over"}}
			s := register(t, open(t, path, nil), k)
			for i := range 3 {
				save(t, s, fmt.Sprint(i), &game{"on", map[int]*clan{0: first}})
			}
			last := &game{"on", map[int]*clan{0: first}}
			save(t, s, "last", last)
			last.Phase, last.Clans[1] = c.phase, &c.stored
			save(t, s, "last", last)
			require.NoError(t, s.Machines().DB().Close())

			k.External = map[string]any{"first": first, "second": &c.added}
			err := startAndSave(t, path, k, nil)
			if !c.refused {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, `own copies of "second"`)
			require.Error(t, startAndSave(t, path, k, nil), "a second attempt")

			k.Version = savepoint.V(2, 0, 0)
			k.Migrations = []keep.Migration{{From: savepoint.V(1, 0, 0), To: k.Version, Up: func(g *game) (*game, error) {
				if g.Clans[1] != nil {
					g.Clans[1] = &c.added
				}
				return g, nil
			}}}
			s = register(t, open(t, path, nil), k)
			require.Same(t, &c.added, load(t, s, "last").Clans[1])
		})
	}
}
