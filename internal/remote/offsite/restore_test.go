package offsite_test

import (
	"context"
	"io/fs"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
)

func TestRestore_LostDisk(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("old", 3)
		a.archive("old")
		require.Len(t, s.objects.names("archive/"), 1)
		a.play("new", 2).crash()

		b := s.server()
		b.opt.MustExist = true
		assert.Equal(t, 2, b.start().seq("new"))
		assert.False(t, b.db.Stats().Continuous.Incomplete, "every move from now on can be restored")
		assert.Regexp(t, `(?s)the database file is missing: restoring.*restored the file.*machines=2`, b.log.String())
		_, err := b.games.Unarchive(t.Context(), "old")
		require.NoError(t, err)
		require.NoError(t, b.games.Purge(t.Context(), "old"))
		require.NoError(t, b.games.Purge(t.Context(), "new"))
		assert.Empty(t, s.objects.names("archive/"))
		assert.Empty(t, s.keys.names(""))
	})
}

func TestRestore_LogsProgress(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		s.server().start().play("g", 1).stop()
		b := s.server()
		until := time.Now().Add(12 * time.Second)
		b.link.fail(func(_ context.Context, _, name string) error {
			if strings.HasPrefix(name, "chunks") {
				time.Sleep(time.Until(until))
			}
			return nil
		})
		assert.Regexp(t, `restoring the file from the backup" objects=\d+ of=[1-9]`, b.start().log.String())
	})
}

func TestRestore_NoBackupYet(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		a.opt.MustExist = true
		assert.ErrorIs(t, a.open(), fs.ErrNotExist)
		assert.Empty(t, a.files())
		a.opt.MustExist = false
		assert.False(t, a.start().db.Stats().Continuous.Incomplete)
		assert.Contains(t, a.log.String(), "creating a new database")
	})
}

func TestRestore_RestartsWithoutRecords(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		for i := range 6 {
			a.start()
			if i == 2 {
				a.play("g", 1)
			}
			time.Sleep(2 * time.Second)
			[]func(){a.crash, a.stop}[i%2]()
		}
		assert.Equal(t, 1, a.start().seq("g"))
	})
}

func TestRestore_EmptyFile(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		s.server().start().play("g", 1).stop()
		b := s.server()
		require.NoError(t, os.WriteFile(b.path, nil, 0o600))
		assert.Equal(t, 1, b.start().seq("g"))
	})
}

func TestRestore_BrokenBackup(t *testing.T) {
	for _, removed := range []string{"chunks", "/copies/"} {
		inStudio(t, func(t *testing.T, s *studio) {
			a := s.server().start().play("g", 1)
			a.stop()
			a.start().play("g", 1).stop()
			s.objects.change(func(objects map[string][]byte) {
				maps.DeleteFunc(objects, func(name string, _ []byte) bool { return strings.Contains(name, removed) })
			})
			b := s.server()
			var refused *backup.MomentError
			err := b.open()
			require.ErrorAs(t, err, &refused)
			assert.Nil(t, refused.Nearest)
			assert.NotContains(t, err.Error(), "-nearest", "the flag would fail in the same way")
			assert.Empty(t, b.files())
		})
	}
}

func TestRestore_AnotherDatabase(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		a.stop()
		b := s.server()
		db, err := savepoint.Open(b.path, nil)
		require.NoError(t, err)
		require.NoError(t, db.Close())
		before := s.objects.names("")
		assert.ErrorIs(t, b.open(), backup.ErrOther)
		assert.Equal(t, before, s.objects.names(""))
		assert.Equal(t, 1, a.start().seq("g"))
	})
}

// A disk that is rolled back to a snapshot has a file that is behind its own generation.
func TestRestore_RolledBackDisk(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		var snapshot []byte
		require.NoError(t, a.db.Pause(t.Context(), func() (err error) { snapshot, err = os.ReadFile(a.path); return err }))
		a.play("g", 1).crash()
		require.NoError(t, os.WriteFile(a.path, snapshot, 0o600))
		assert.ErrorIs(t, a.open(), backup.ErrStale)
		require.NoError(t, os.Remove(a.path))
		assert.Equal(t, 2, a.start().seq("g"))
	})
}

// Adopting a copy is an explicit choice, so the copy replaces a backup that has later changes.
func TestRestore_AdoptedCopy(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a, b := s.server().start().play("g", 1), s.server()
		require.NoError(t, a.db.Pause(t.Context(), func() error { a.copyDisk(b); return nil }))
		a.play("g", 2).stop()
		assert.ErrorIs(t, b.open(), backup.ErrStale)

		b.opt.AdoptCopy = true
		assert.Equal(t, 2, b.start().play("g", 1).seq("g"))
		assert.Contains(t, b.log.String(), "this file replaces the timeline")
		b.stop()
		assert.Equal(t, 2, s.server().start().seq("g"))
	})
}

func TestRestore_ByHand(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		then := backup.Moment{Time: time.Now()}
		time.Sleep(time.Second)
		a.play("g", 1)
		early, late := s.server(), s.server()
		_, err := backup.Restore(t.Context(), a.link, early.path, then)
		require.NoError(t, err)
		a.play("g", 3).stop()
		assert.ErrorIs(t, early.open(), backup.ErrStale, "the server went on after this restore")

		_, err = backup.Restore(t.Context(), a.link, late.path, then)
		require.NoError(t, err)
		db, err := savepoint.Open(late.path, nil) // as a command that changes the file does
		require.NoError(t, err)
		require.NoError(t, db.Close())
		assert.Equal(t, 2, late.start().play("g", 1).seq("g"))
		assert.Contains(t, late.log.String(), "this file replaces the timeline")
		late.stop()
		late.start().stop()
		assert.ErrorIs(t, a.open(), backup.ErrStale)
		assert.Equal(t, 2, s.server().start().seq("g"))
	})
}

func TestRestore_RedactionThenLostDisk(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		a.opt.Backup.Delay = 30 * time.Second
		a.start().play("g", 3).archive("g")
		time.Sleep(time.Minute)
		_, err := a.games.Unarchive(t.Context(), "g")
		require.NoError(t, err)
		require.NoError(t, a.games.Redact(t.Context(), "g", []uint64{1}, func(r *savepoint.Record[savepoint.Doc]) error {
			r.Event = document.Transition{Action: "play", To: "playing"}
			return nil
		}))
		a.crash()
		b := s.server().start()
		_, err = b.games.Unarchive(t.Context(), "g")
		require.NoError(t, err)
		_, err = b.games.At(t.Context(), "g", savepoint.AtSeq(2))
		assert.NoError(t, err)
	})
}

func TestRestore_OwnPurgeIsNotStale(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1).play("h", 1)
		a.stop()
		require.NoError(t, a.start().games.Purge(t.Context(), "g"))
		a.stop()
		assert.Equal(t, 1, a.start().seq("h"))
	})
}
