package backup

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// TestDir_ListPage checks that each name is on one page, even if the earlier pages and the token's
// directory are deleted during the listing.
func TestDir_ListPage(t *testing.T) {
	defer func(n int) { dirPage = n }(dirPage)
	dirPage = 1
	all := []string{"a", "b/1", "b/c/1", "b/c/2", "b/d", "b/e/f/1", "b-c/1", "b.c", "bc/1", "z"}
	d, ctx := Dir(t.TempDir()), t.Context()
	for _, name := range all {
		require.NoError(t, d.Put(ctx, name, nil))
	}
	for _, prefix := range []string{"", "b", "b/", "b/c", "b/e/", "none/"} {
		want := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !strings.HasPrefix(name, prefix) })
		names, err := continuous.NewClient(d).List(ctx, prefix)
		require.NoError(t, err)
		assert.ElementsMatch(t, want, names, prefix)
	}

	names, next, err := d.ListPage(ctx, "", "b")
	require.NoError(t, err)
	assert.Equal(t, []string{"b/1"}, names)
	require.Equal(t, "b/c", next)
	for _, name := range all[:4] {
		require.NoError(t, d.Delete(ctx, name))
	}
	names, next, err = d.ListPage(ctx, "", next)
	require.NoError(t, err)
	assert.Equal(t, []string{"b/d"}, names)
	assert.Equal(t, "b/e", next)
}
