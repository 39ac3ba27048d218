package keep_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// withDenFile is like withDens for a file. reopen closes it, calls meanwhile, and gives s a new Store.
func withDenFile(t *testing.T, fn func(t *testing.T, s *dens, reopen func(meanwhile ...func(path string) error))) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "games.db")
		s := &dens{t: t, kind: keep.Kind[den]{Name: "den"}}
		start := func() {
			s.Store = register(t, open(t, path, &savepoint.Options{Logger: slog.New(slog.NewTextHandler(&s.log, nil))}), s.kind)
		}
		start()
		fn(t, s, func(meanwhile ...func(string) error) {
			require.NoError(t, s.Machines().DB().Close())
			for _, do := range meanwhile {
				require.NoError(t, do(path))
			}
			start()
		})
	})
}

// delivers reports whether a message of d is sent.
func (s *dens) delivers(d *den) (sent bool) {
	s.Send("a", d, &d.mu, func() { sent = true })
	synctest.Wait()
	return sent
}

// After a failed deploy, the old rooms' timers send through the variable that holds the new Store.
func TestReopen_OldGameNeverTakesTheIDFromItsLoadedCopy(t *testing.T) {
	for _, before := range []bool{false, true} {
		withDenFile(t, func(t *testing.T, s *dens, reopen func(...func(string) error)) {
			old := &den{host: "ann"}
			s.send(old)
			reopen()
			loaded := load(t, s.Store, "a")
			if before {
				require.NoError(t, s.Delete(t.Context(), "a", old))
				require.False(t, s.delivers(old))
			}
			loaded.host = "bob"
			s.send(loaded)
			require.Equal(t, "bob", s.host())

			require.False(t, s.delivers(old), "its players would see a move that is not stored")
			require.False(t, s.delivers(old))
			s.Send("a", old, nil, func() { t.Error("sent") })
			_, err := s.Save(t.Context(), "a", old)
			require.ErrorIs(t, err, savepoint.ErrClosed)
			require.ErrorContains(t, err, "stop using it")
			require.Equal(t, "bob", s.host())

			loaded.host = "cat"
			s.send(loaded)
			require.Equal(t, "cat", s.host())

			_, err = s.Reload(t.Context(), "a", old)
			require.NoError(t, err)
			require.True(t, s.delivers(old))
			reopen()
			require.Equal(t, 1, strings.Count(s.logged(), "its messages are discarded"))
		})
	}
}

func TestReopen_OldGamePlaysOn(t *testing.T) {
	withDenFile(t, func(t *testing.T, s *dens, reopen func(...func(string) error)) {
		old := &den{host: "ann"}
		s.send(old)
		reopen()
		require.Equal(t, "ann", s.host(), "a copy from At does not count")
		old.host = "bob"
		s.send(old)
		require.Equal(t, "bob", s.host())

		reopen(os.Remove)
		s.send(old)
		require.Equal(t, "bob", s.host())
	})
}

func TestReopen_EndedGamesStayEnded(t *testing.T) {
	withDenFile(t, func(t *testing.T, s *dens, reopen func(...func(string) error)) {
		first, second := &den{host: "ann"}, &den{host: "bob"}
		s.send(first)
		must(s.Machines().Delete(t.Context(), "a"))
		s.send(second)
		reopen()
		s.send(first)
		require.Equal(t, "bob", s.host())

		require.NoError(t, s.Delete(t.Context(), "a", load(t, s.Store, "a")))
		reopen()
		require.False(t, s.delivers(second))
		require.Empty(t, s.host())
	})
}

func TestReopen_UnsavedGameOwnsNothing(t *testing.T) {
	withDenFile(t, func(t *testing.T, s *dens, reopen func(...func(string) error)) {
		s.send(&den{host: "ann"})
		closed, unsaved, late := s.Store, &den{host: "bob"}, &den{host: "cat"}
		s.Send("a", unsaved, nil, nil)
		reopen()
		loaded := load(t, s.Store, "a")
		closed.Send("a", late, &late.mu, func() { t.Error("sent") })
		loaded.host = "dan"
		s.send(loaded)
		require.False(t, s.delivers(unsaved))
		require.Equal(t, "dan", s.host())
	})
}

// outdate returns a game from before a reopening, and the copy that has taken over from it.
func (s *dens) outdate(reopen func(...func(string) error)) (old, loaded *den) {
	old = &den{host: "ann"}
	s.send(old)
	reopen()
	loaded = load(s.t, s.Store, "a")
	loaded.host = "bob"
	s.send(loaded)
	return old, loaded
}

// The old room has lost its players, so its cleanup timer deletes it.
func TestReopen_OldGameCannotDeleteItsLoadedCopy(t *testing.T) {
	withDenFile(t, func(t *testing.T, s *dens, reopen func(...func(string) error)) {
		old, loaded := s.outdate(reopen)
		require.NoError(t, s.Delete(t.Context(), "a", old))
		loaded.host = "cat"
		s.send(loaded)
		require.Equal(t, "cat", s.host())
		require.False(t, s.delivers(old))
	})
}

func TestReopen_OutdatedGameStaysOutdated(t *testing.T) {
	withDenFile(t, func(t *testing.T, s *dens, reopen func(...func(string) error)) {
		old, loaded := s.outdate(reopen)
		reopen()
		require.False(t, s.delivers(old))
		s.moves(loaded)
		require.False(t, s.delivers(old))
	})
}

func TestReopen_UnsavedGameOutlastsARead(t *testing.T) {
	withDenFile(t, func(t *testing.T, s *dens, reopen func(...func(string) error)) {
		s.send(&den{host: "ann"})
		unsaved := &den{host: "bob"}
		s.Send("a", unsaved, nil, nil)
		reopen()
		require.Equal(t, "ann", s.host())
		_, err := s.Save(t.Context(), "a", unsaved)
		require.ErrorIs(t, err, savepoint.ErrConflict, "it is new, and not outdated")
	})
}

// An old timer ends the game after it has been loaded, and before the copy's first move.
func TestReopen_OldTimerCannotEndTheGame(t *testing.T) {
	withDenFile(t, func(t *testing.T, s *dens, reopen func(...func(string) error)) {
		s.kind.Phase, s.kind.Legal = func(d *den) string { return d.phase }, map[string][]string{"play": {"over"}, "over": {}}
		reopen()
		old := &den{phase: "play", host: "ann"}
		s.send(old)
		reopen()
		loaded := load(t, s.Store, "a")
		old.phase = "over"
		require.False(t, s.delivers(old))
		loaded.host = "bob"
		require.True(t, s.delivers(loaded))
		require.Equal(t, "bob", s.host())

		loaded.phase = "over"
		s.send(loaded)
		loaded.phase = "play"
		_, err := s.Save(t.Context(), "a", loaded)
		require.ErrorIs(t, err, savepoint.ErrIllegal)
	})
}

// A contendedLock runs next after the first Unlock, as if it had waited for the lock.
type contendedLock struct {
	sync.Mutex
	next func()
}

func (l *contendedLock) Unlock() {
	if next := l.next; next != nil {
		l.next = nil
		next()
	}
	l.Mutex.Unlock()
}

func TestReopen_ReloadedGameKeepsItsMessages(t *testing.T) {
	withDenFile(t, func(t *testing.T, s *dens, reopen func(...func(string) error)) {
		old, _ := s.outdate(reopen)
		lock, sent := new(contendedLock), false
		lock.next = func() {
			if _, err := s.Reload(t.Context(), "a", old); err != nil {
				t.Error(err)
			}
			old.host = "cat"
			s.Send("a", old, lock, func() { sent = true })
		}
		s.Send("a", old, lock, func() { t.Error("sent") })
		synctest.Wait()
		require.True(t, sent)
		require.Equal(t, "cat", s.host())
	})
}

func TestReopen_OpenFileThatHasMovedSharesNothing(t *testing.T) {
	withDenFile(t, func(t *testing.T, s *dens, _ func(...func(string) error)) {
		first := &den{host: "ann"}
		s.send(first)
		path := s.Machines().DB().Path()
		if err := os.Rename(path, path+".old"); err != nil {
			t.Skip("an open file cannot be renamed here:", err)
		}
		other := &dens{t: t, Store: register(t, open(t, path, nil), s.kind)}
		other.send(&den{host: "bob"})
		_, err := other.Save(t.Context(), "a", first)
		require.ErrorContains(t, err, "the struct is new")
		require.NoError(t, other.Machines().DB().Close())
		require.NoError(t, os.Rename(path+".old", path))
		_ = s.Machines().DB().Close() // It may report that its file has been away.
	})
}
