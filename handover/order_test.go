//go:build (linux || darwin) && slow

package handover

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// The tests in this file check the order in which the two processes use the continuous backup. Each
// runs one process on the clock of testing/synctest, and plays the part of the other.

// backedUpProcess returns a process that has not opened its file, whose backup goes to bucket.
func backedUpProcess(t *testing.T, bucket *fakestore.Bucket) *process {
	quiet := slog.New(slog.DiscardHandler)
	p := &process{Options: Options{
		Path: filepath.Join(t.TempDir(), "games.db"), Addr: "unused", Timeout: time.Hour, Logger: quiet,
		DB: &savepoint.Options{Logger: quiet, Backup: backup.Options{Target: bucket}},
	}}
	require.NoError(t, p.complete())
	p.DB.Admin = false // A goroutine that waits on a socket would stop the clock.
	p.ended = t.Context()
	p.retired, p.retire = context.WithCancel(p.ended)
	return p
}

// scriptedPeer returns a peer that ignores what it is sent. The test supplies its messages.
func scriptedPeer(t *testing.T) *peer {
	path := filepath.Join(t.TempDir(), "socket")
	l, err := listenPrivate(path)
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	other, err := dial(path, time.Hour)
	require.NoError(t, err)
	t.Cleanup(other.close)
	other.messages, other.gone = make(chan message, 1), t.Context()
	return other
}

// TestHandOver_WaitsForItsBackup checks that the old process does not return, and so exit, while
// its last moves have not reached the backup.
func TestHandOver_WaitsForItsBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := &fakestore.Bucket{}
		p, next := backedUpProcess(t, bucket), scriptedPeer(t)
		db, err := savepoint.Open(p.Path, p.DB)
		require.NoError(t, err)
		defer db.Close()
		p.term = &term{db: db, handler: http.NotFoundHandler(), cancel: func() {}}
		p.front, err = newFront(p.Server(), p.Logger)
		require.NoError(t, err)
		defer p.front.close()
		time.Sleep(time.Minute) // for the first full copy

		uploads := make(chan struct{})
		bucket.SetHook(func(context.Context, string, string) error {
			<-uploads
			return nil
		})
		games, err := savepoint.Register(db, document.Kind("game"))
		require.NoError(t, err)
		_, err = games.Append(t.Context(), "g", document.Transition{Action: "play"})
		require.NoError(t, err)

		next.messages <- message{Type: msgServing}
		returned := make(chan error, 1)
		go func() { returned <- p.handOver(t.Context(), successor{peer: next, stopBeating: func() {}}) }()
		time.Sleep(time.Second)
		assert.Error(t, p.retired.Err(), "the new process has not taken over")
		assert.Zero(t, len(returned), "the old process has returned before its backup was finished")
		close(uploads)
		assert.NoError(t, <-returned)
	})
}

// TestArrive_WaitsForTheOldBackup checks that the new process stores nothing in the backup until
// the old one has finished its part. Otherwise it would find a log that lacks the last moves.
func TestArrive_WaitsForTheOldBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := &fakestore.Bucket{}
		p, old := backedUpProcess(t, bucket), scriptedPeer(t)
		db, err := savepoint.Open(p.Path, &savepoint.Options{Logger: p.Logger})
		require.NoError(t, err)
		require.NoError(t, db.Close())

		enough := errors.New("the test needs no server")
		p.register = func(*savepoint.DB) (startFunc, error) {
			time.Sleep(time.Minute)
			assert.Empty(t, bucket.Names(""))
			old.messages <- message{Type: msgFinished}
			time.Sleep(time.Minute)
			assert.NotEmpty(t, bucket.Names(""))
			return nil, enough
		}
		assert.ErrorIs(t, p.arrive(t.Context(), old, nil), enough)
		close(old.messages)
		p.peers.Wait()
	})
}
