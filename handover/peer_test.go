//go:build linux || darwin

package handover

import (
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestNewPeer_OtherUser(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db.handover")
	l, err := listenPrivate(path)
	require.NoError(t, err)
	defer l.Close()
	client, err := dial(path, time.Minute)
	require.NoError(t, err)
	defer client.close()
	assert.Equal(t, os.Getpid(), client.pid)
	accepted, err := l.Accept()
	require.NoError(t, err)
	defer accepted.Close()

	currentUser = func() int { return os.Geteuid() + 1 }
	defer func() { currentUser = os.Geteuid }()
	_, err = newPeer(accepted.(*net.UnixConn), time.Minute)
	require.ErrorIs(t, err, os.ErrPermission)
	_, err = dial(path, time.Minute)
	require.ErrorIs(t, err, os.ErrPermission)
}
