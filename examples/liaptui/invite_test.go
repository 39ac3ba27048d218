package main

import (
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/web"
)

// A request for a table that arrives several times, as after a double click or a lost response,
// opens one table.
func TestPeople_OpenOnce(t *testing.T) {
	t.Parallel()
	address, games := tables(t, web.Clock{Turn: time.Minute})
	ann, ben := newVisitor(t, address), newVisitor(t, address)
	lobby, err := ann.browser.Get(address)
	require.NoError(t, err)
	require.NoError(t, lobby.Body.Close())
	open := func(v *visitor, nonce string) string {
		_, answer := v.do("new", map[string]any{"Name": "Ann", "Bots": true, "Nonce": nonce})
		assert.Contains(t, answer, `"ID"`)
		return answer
	}
	var clicks [2]string
	var all sync.WaitGroup
	for i := range clicks {
		all.Go(func() { clicks[i] = open(ann, "1") })
	}
	all.Wait()
	assert.Equal(t, clicks[0], clicks[1])
	assert.Equal(t, clicks[0], open(ann, "1"))

	want := map[string]bool{clicks[0]: true, open(ann, "2"): true, open(ben, "1"): true, open(ann, ""): true}
	want[open(ann, "")] = true
	assert.Len(t, want, 5)
	stored := 0
	for _, err := range games.List(t.Context(), savepoint.ListOptions{}) {
		require.NoError(t, err)
		stored++
	}
	assert.Equal(t, 5, stored)
}

func TestNetworkURL(t *testing.T) {
	for _, c := range []struct {
		listening  string
		interfaces []string
		want       string
	}{
		{"0.0.0.0:9000", []string{"127.0.0.1", "203.0.113.7", "fd00::2", "192.168.1.5"}, "http://192.168.1.5:9000/"},
		{"[::]:9000", []string{"127.0.0.1", "203.0.113.7"}, "http://203.0.113.7:9000/"},
		{"0.0.0.0:9000", []string{"127.0.0.1", "::1"}, ""},
		{"localhost:9000", []string{"192.168.1.5"}, ""},
	} {
		assert.Equal(t, c.want, networkURL(c.listening, func() (all []net.Addr, _ error) {
			for _, ip := range c.interfaces {
				all = append(all, &net.IPNet{IP: net.ParseIP(ip)})
			}
			return all, nil
		}), c)
	}
}
