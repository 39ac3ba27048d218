package main

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// call passes h a request that a proxy on this host has forwarded for client.
func call(h http.Handler, method, target, client, secret string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, target, nil)
	r.RemoteAddr, r.Header = "127.0.0.1:1", cookie(secret)
	r.Header.Set("X-Forwarded-For", client)
	r.SetBasicAuth("", secret)
	h.ServeHTTP(w, r)
	return w
}

func TestLimits_Client(t *testing.T) {
	for _, c := range [][3]string{ // the peer, X-Forwarded-For, and the client
		{"192.0.2.1:1", "192.0.2.2", "192.0.2.1"},
		{"127.0.0.1:1", "192.0.2.2", "192.0.2.2"},
		{"[::1]:1", "192.0.2.3, 192.0.2.2:7, 10.0.0.1", "192.0.2.2"},
		{"127.0.0.1:1", "192.168.0.7", "192.168.0.7"},
		{"10.0.0.1:1", "", ""},
		{"[2001:db8::5]:1", "", "2001:db8::/64"},
		{"[::ffff:192.0.2.1]:1", "", "192.0.2.1"},
	} {
		r := &http.Request{RemoteAddr: c[0], Header: http.Header{"X-Forwarded-For": {c[1]}}}
		assert.Equal(t, c[2], settingsOf(t, nil).proxies.clientOf(r), c)
	}
}

func TestLimits_Tables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := settingsOf(t, map[string]string{"MAX_NEW_TABLES": "2", "MAX_NEW_TABLES_PER_CLIENT": "1"})
		admit := s.limitTables()
		h := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { admit(w, r) })
		open := func(client string) int { return call(h, "POST", "/", client, "").Code }
		for range 2 {
			assert.Equal(t, []int{200, 429, 200, 429},
				[]int{open("192.0.2.1"), open("192.0.2.1"), open("192.0.2.2"), open("192.0.2.3")})
			time.Sleep(61 * time.Second)
		}
	})
}

func TestLimits_Connections(t *testing.T) {
	games := openGames(t, savepoint.Memory, nil)
	require.Empty(t, ask(t, serveTable(t, games), "ann", "1", join))
	server := httptest.NewServer(routes(t.Context(), games, settingsOf(t, map[string]string{"MAX_CONNECTIONS": "1"})))
	defer server.Close()
	var open []*websocket.Conn
	connect := func(player string) error {
		conn, err := dial(t.Context(), server.URL+"/tables/t", player)
		if err == nil {
			open = append(open, conn)
			t.Cleanup(func() { conn.CloseNow() })
		}
		return err
	}
	require.NoError(t, connect("bob"))
	require.ErrorContains(t, connect("eve"), "429")
	require.NoError(t, connect("ann"), "a seated player gets into a full server")
	require.ErrorContains(t, connect("ann"), "429")
	for _, conn := range open {
		conn.CloseNow()
	}
	require.Eventually(t, func() bool { return connect("eve") == nil }, patience, time.Millisecond)
}
