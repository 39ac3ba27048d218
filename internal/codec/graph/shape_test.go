package graph

import (
	"reflect"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"

	"github.com/liap-tui/savepoint/internal/codec/graphdoc"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// An earlier version of a module is imitated by removing a field from the shape.
func TestLosses_FieldsThatStoredGamesLack(t *testing.T) {
	type game struct {
		Out   *tabwriter.Writer
		Paid  sync.Once
		Added int
	}
	o := Options{Packages: []string{"text/tabwriter"}}
	c := New(reflect.TypeFor[game](), o)
	current := c.Shape()
	without := func(field string) string {
		before, after, found := strings.Cut(current, `"`+field+`":`)
		require.True(t, found)
		_, after, _ = strings.Cut(after, ",")
		return before + after
	}
	severities := func(c *Codec, shapes ...string) (all []graphdoc.Severity) {
		losses, err := c.Losses(shapes)
		require.NoError(t, err)
		for _, l := range losses {
			all = append(all, l.Severity)
		}
		return all
	}
	assert.Empty(t, severities(c, without("Added")))
	assert.Equal(t, []graphdoc.Severity{graphdoc.Fatal}, severities(c, without("lines")))
	assert.Equal(t, []graphdoc.Severity{graphdoc.Tolerated}, severities(c, without("lines"), current))

	noOnce := New(reflect.TypeFor[game](), Options{Packages: o.Packages, Skip: []string{"game.Paid"}}).Shape()
	assert.Equal(t, []graphdoc.Severity{graphdoc.Notable}, severities(c, noOnce))
	assert.Empty(t, severities(c, noOnce, current))

	o.Without = []string{"Writer.lines"}
	assert.Empty(t, severities(New(reflect.TypeFor[game](), o), without("lines")))
}
