//go:build unix

package main

import (
	"bufio"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// The server starts after three hours of downtime, with a turn of one hour. It times out only the
// player whose hour had passed before that. SIGTERM then ends the stream and closes the file.
func TestServer_DowntimeAndSIGTERM(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "tricks.db")
	deal := func(id string, ago time.Duration) {
		db, err := savepoint.Open(path, &savepoint.Options{Now: func() time.Time { return time.Now().Add(-ago) }})
		require.NoError(t, err)
		games, err := savepoint.Register(db, savepoint.Kind[Game]{Name: "tricks", Events: savepoint.Events[Game]{"joined": Joined{}, "played": Played{}},
			Version: savepoint.V(1, 1, 0), Phase: (*Game).phase, Final: []string{"over"}, FinalAsStored: true, Labels: (*Game).labels})
		require.NoError(t, err)
		for _, player := range []string{"ann", "bob", "cat", "dan"} {
			_, err = games.Append(t.Context(), id, Joined{player})
			require.NoError(t, err)
		}
		require.NoError(t, db.Close())
	}
	deal("late", 5*time.Hour)
	deal("interrupted", 3*time.Hour)

	address, server := startServer(t, path)
	r, err := (&http.Client{Timeout: time.Minute}).Get("http://" + address + "/late?as=ann")
	require.NoError(t, err)
	defer r.Body.Close()
	lines := bufio.NewScanner(r.Body)
	for !strings.Contains(lines.Text(), `"Turn":1`) {
		require.True(t, lines.Scan(), lines.Err())
	}

	require.NoError(t, server.Process.Signal(syscall.SIGTERM))
	for lines.Scan() {
		assert.NotContains(t, lines.Text(), "gone")
	}
	require.NoError(t, lines.Err(), "the stream ends properly")
	require.NoError(t, server.Wait())

	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	defer db.Close()
	assert.True(t, db.OpenReport().Clean)
	page, err := db.Query(t.Context(), savepoint.Query{Origin: savepoint.OriginTimeout})
	require.NoError(t, err)
	assert.Len(t, page.Records, 1)
}
