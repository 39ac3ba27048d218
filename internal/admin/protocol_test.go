package admin

import (
	"encoding/gob"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// peers lists what the messages of each protocol contain.
var peers = map[string]struct {
	version   int
	keepsOpen bool
	refused   bool
}{
	"before 1": {refused: true},
	"1":        {keepsOpen: true},
	"current":  {version: protocol, keepsOpen: true},
	"later":    {version: protocol + 1},
}

func TestDial_Protocol(t *testing.T) {
	for name, peer := range peers {
		t.Run(name, func(t *testing.T) {
			fake := fakeServer(t, func(conn net.Conn) {
				respond(conn, frame{Last: true, Version: peer.version, KeptOpen: peer.keepsOpen})
			})
			c, err := Dial(t.Context(), strings.TrimSuffix(fake.socket, Suffix))
			if peer.refused {
				require.ErrorIs(t, err, engine.ErrUnsupported)
				assert.ErrorContains(t, err, "the server uses admin protocol 0, but the other side needs at least 1: use the command from the server's release")
				return
			}
			require.NoError(t, err)
			assert.NoError(t, c.Close())
		})
	}
}

func TestServe_Protocol(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	s, _ := serve(t, path)
	defer func() { require.NoError(t, s.Close()) }()
	for name, peer := range peers {
		t.Run(name, func(t *testing.T) {
			conn, err := net.Dial("unix", SocketOf(path))
			require.NoError(t, err)
			defer conn.Close()
			q := request{Version: peer.version, Protocol: 1, KeepOpen: peer.keepsOpen, Call: "limits"}
			require.NoError(t, gob.NewEncoder(conn).Encode(q))
			var f frame
			require.NoError(t, gob.NewDecoder(conn).Decode(&f))
			assert.Equal(t, protocol, f.Version)
			if peer.refused {
				assert.ErrorContains(t, f.Err.local(), "the command uses admin protocol 0")
				assert.Nil(t, f.Value, "the call has not run")
				return
			}
			require.NoError(t, f.Err.local())
			assert.IsType(t, engine.Limits{}, f.Value)
		})
	}
}
