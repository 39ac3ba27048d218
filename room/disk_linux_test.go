package room_test

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

func TestFullDisk_MatchContinuesWhenThereIsSpace(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("none", dir, "tmpfs", 0, "size=8m"); err != nil {
		t.Skip("root only: mounting a small disk: ", err)
	}
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(dir, 0)) })
	s := onFile(t, filepath.Join(dir, "races.db"), savepoint.Options{}, raceKind)
	s.signUp("ann")
	require.NoError(t, s.Start(t.Context(), "m", begun{endless}))
	filler := filepath.Join(dir, "filler")
	require.ErrorIs(t, os.WriteFile(filler, make([]byte, 8<<20), 0o600), syscall.ENOSPC)
	var noise string
	for range 1000 {
		noise += rand.Text()
	}
	require.Eventually(t, func() bool {
		s.Send("m", "ann", noise)
		return s.log.count("room: a match has") > 0
	}, patience, time.Millisecond)

	require.NoError(t, os.Remove(filler))
	s.follow("m", 3)
	s.finish("m")
	assert.Equal(t, 1, s.gold("ann"))
}
