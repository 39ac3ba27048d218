//go:build slow

package cli_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

func TestImport_OneSideOfATrade(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "live.db")
	export := func(machines ...string) string {
		code, lines, errs := withPurses(t, "", append([]string{"export", path}, machines...)...)
		require.Zero(t, code, errs)
		return lines
	}
	imports := func(want int, lines string, args ...string) string {
		t.Helper()
		code, _, errs := withPurses(t, lines, append([]string{"import"}, args...)...)
		require.Equal(t, want, code, errs)
		return errs
	}
	within(t, path, purses, func(s *savepoint.Store[purse]) { must(s.Append(t.Context(), "ann", paid{Coins: 5})) })
	richAnn := export()
	within(t, path, purses, func(s *savepoint.Store[purse]) { pay(t, s, "ann", "bob") })
	ann, bob := export("ann"), export("bob")

	other := filepath.Join(t.TempDir(), "other.db")
	require.Contains(t, imports(3, richAnn+bob, other), "-one-sided")
	require.NoFileExists(t, other)

	imports(0, richAnn, other)
	before := exportOf(t, other)
	require.Contains(t, imports(3, bob, other), "-one-sided")
	require.Equal(t, before, exportOf(t, other))
	require.Empty(t, imports(0, bob+ann, other))

	// The first export has nothing to contradict, like that of a file whose other side was purged.
	moved := filepath.Join(t.TempDir(), "moved.db")
	require.Empty(t, imports(0, bob, moved))
	require.Empty(t, imports(0, ann, moved, "-one-sided"))
	require.Empty(t, imports(0, ann+bob, moved))
}
