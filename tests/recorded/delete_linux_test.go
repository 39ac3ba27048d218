//go:build slow

package recorded_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A deletion stores an unrecorded state, but not in the space that is reserved for deletions.
func TestDelete_UnrecordedOnAFullDisk(t *testing.T) {
	long.Sweep(t)
	dir := t.TempDir()
	if err := syscall.Mount("none", dir, "tmpfs", 0, "size=8m"); err != nil {
		t.Skip("root only: mounting a small disk: ", err)
	}
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(dir, 0)) })
	largerThanTheDisk := func(g *dice, _ string, _ int) error {
		g.Banner = strings.Repeat("x", 9<<20)
		return nil
	}
	s := newStudio(t)
	s.path = filepath.Join(dir, "games.db")
	s.deploy(0, unrecorded, withRule(largerThanTheDisk)).join().roll(1)
	require.ErrorIs(t, os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 8<<20), 0o600), syscall.ENOSPC)
	dbtest.Must(t)(s.Delete(t.Context(), "g"))
}
