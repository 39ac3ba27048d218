package admin

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestClient_Reuse checks that calls share a connection, except after an abandoned response or a
// restart of the server.
func TestClient_Reuse(t *testing.T) {
	defer func(usual time.Duration) { endWait = usual }(endWait)
	endWait = time.Minute
	ctx := long.Context(t)
	path := filepath.Join(t.TempDir(), "games.db")
	s, _ := serve(t, path)
	defer func() { require.NoError(t, s.Close()) }()
	c, err := Dial(ctx, path)
	require.NoError(t, err)
	stop := func(engine.Item) error { return engine.Stop }
	load := func() *clientConn {
		head, err := c.Load(ctx, "m", engine.LoadRange{Events: true, To: engine.All}, stop)
		require.NoError(t, err)
		require.Equal(t, "head", string(head.Bytes))
		require.Len(t, c.idle.conns, 1)
		return c.idle.conns[0]
	}
	first := load()
	for range 2 * requestBytes / 1000 { // The limit applies to each request.
		_, err := c.State(ctx, "k", strings.Repeat("i", 1000), Moment{})
		require.ErrorIs(t, err, engine.ErrUnsupported)
	}
	assert.True(t, first == load(), "the connection is reused")

	require.NoError(t, c.Scan(ctx, "", "", 0, func(string, engine.Head) error { return engine.Stop }))
	assert.True(t, first == load(), "a call that stops at its last item keeps the connection")

	_, err = c.Feed(ctx, 0, 0, func(engine.Record) error { return engine.Stop })
	require.NoError(t, err)
	assert.False(t, first == load(), "a connection with unread frames is not reused")

	require.NoError(t, s.Close())
	s, _ = serve(t, path)
	last := load()
	require.NoError(t, c.Close())
	assert.ErrorIs(t, last.conn.Close(), net.ErrClosed)
}

// TestServe_Idle checks that idle connections do not keep other calls out.
func TestServe_Idle(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	s, _ := serve(t, path)
	defer func() { require.NoError(t, s.Close()) }()
	for range maxConnections + 1 {
		c, err := Dial(long.Context(t), path)
		require.NoError(t, err)
		defer c.Close()
	}
}
