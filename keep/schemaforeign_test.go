//go:build slow

package keep_test

import (
	"testing"

	"github.com/liap-tui/savepoint/keep"
	"github.com/stretchr/testify/require"
)

// A file that was created by an import has never seen the types that wrote its games.
func TestCommandsAcceptDroppedFields(t *testing.T) {
	type Game struct{ Score int }
	for field, old := range map[string]string{
		"Bonus": fileWithGame(t, "g", &struct{ Score, Bonus int }{1, 2}),
		"score": fileWithGame(t, "g", &struct{ score int }{1}),
	} {
		t.Run(field, func(t *testing.T) {
			path := reimport(t, old)
			runRelease(t, path, keep.Kind[Game]{Without: []string{"Game." + field}}, func(s *keep.Store[Game]) {
				load(t, s, "g")
				save(t, s, "other", &Game{})
			})
			command(t, "fork", path, "g", "copy")
			out, ok := commandOn(t, "verify", path, "")
			require.True(t, ok, out)
			require.Contains(t, out, field)
			out, ok = commandOn(t, "import", fileWithGame(t, "a", &Game{}), command(t, "export", old))
			require.True(t, ok, out)
		})
	}
}

func TestImportOfValuesThatBecameShared(t *testing.T) {
	type Next struct{ Pot, Stake *int }
	path, n := fileWithGame(t, "a", &struct{ Pot, Stake int }{}), 5
	out, ok := commandOn(t, "import", path, command(t, "export", fileWithGame(t, "g", &Next{&n, &n})))
	require.True(t, ok, out)
	runRelease(t, path, keep.Kind[Next]{}, func(s *keep.Store[Next]) { require.Equal(t, 5, *load(t, s, "g").Stake) })
}
