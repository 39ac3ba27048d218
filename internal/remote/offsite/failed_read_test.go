package offsite_test

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// Another server has only stored a snapshot, which its "unedited" object tells from a purge.
func TestJoin_FailedReadIsNoEdit(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 3)
		a.stop()
		b := s.server().start().play("g", 0)
		_, err := b.games.Snapshot(t.Context(), "g")
		require.NoError(t, err)
		b.play("g", 0).stop()
		require.NotEmpty(t, s.objects.names("unedited/"))

		outage := errors.New("connection refused")
		a.link.fail(func(_ context.Context, method, name string) error {
			if method == "GET" && strings.HasPrefix(name, "unedited/") {
				return outage
			}
			return nil
		})
		err = a.open()
		assert.ErrorIs(t, err, outage)
		assert.NotErrorIs(t, err, backup.ErrStale)
		a.link.fail(nil)
		assert.Equal(t, 3, a.start().seq("g"))
	})
}

// Without the listing, a recovery would miss the earlier full copies that may have the machine.
func TestSource_FailedListing(t *testing.T) {
	target := &fakestore.Memory{}
	target.SetFault(func(call int, _, _ string, b []byte) ([]byte, error) {
		if call == 1 {
			return nil, fs.ErrPermission
		}
		return b, nil
	})
	log := slog.New(slog.DiscardHandler)
	path := filepath.Join(t.TempDir(), "games.db")
	b := offsite.NewBackup(offsite.Env{Path: path, Options: &backup.Options{Target: target}, Tasks: task.NewGroup(log), Log: log})
	b.Subscriber()
	_, err := b.Source(nil, nil).Find(offsite.OnRequest(t.Context()), "game", "g", 1)
	assert.ErrorIs(t, err, fs.ErrPermission)
}

// The other server has changed nothing, so its "unedited" object cannot change the answer.
func TestJoin_FailedReadThatIsNotNeeded(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 3)
		a.stop()
		s.server().start().play("g", 0).stop()
		a.link.fail(func(_ context.Context, method, name string) error {
			if method == "GET" && strings.HasPrefix(name, "unedited/") {
				return errors.New("500 internal error")
			}
			return nil
		})
		assert.NoError(t, a.open())
	})
}
