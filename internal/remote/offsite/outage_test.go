package offsite_test

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/long"
)

func fileURL(dir string) string { return "file:///" + strings.TrimPrefix(filepath.ToSlash(dir), "/") }

func TestOutage_LastHolderStarts(t *testing.T) {
	for name, outage := range map[string]fault{"down": down, "hanging": hanging} {
		for how, stop := range map[string]func(*server){"closed": (*server).stop, "crashed": (*server).crash} {
			t.Run(name+"/"+how, func(t *testing.T) {
				long.Sample(t, (name == "down") == (how == "crashed"))
				inStudio(t, func(t *testing.T, s *studio) {
					a := s.server().start().play("g", 1)
					stop(a)
					for range 2 {
						a.link.fail(outage)
						assert.Less(t, took(func() { a.start() }), 4*time.Second)
						assert.Equal(t, "uncertain", a.play("g", 1).lease())
						assert.ErrorIs(t, a.db.Close(), backup.ErrBehind)
					}
					assert.Contains(t, a.log.String(), "starting without the backup")
					a.start().play("g", 1)
					time.Sleep(10 * time.Minute)
					a.link.fail(nil)
					time.Sleep(2 * time.Minute)
					assert.Equal(t, "held", a.lease())
					a.crash()
					assert.Equal(t, 4, s.server().start().seq("g"))
				})
			})
		}
	}
}

func TestOutage_OthersDoNotStart(t *testing.T) {
	for _, outage := range []fault{down, hanging} {
		inStudio(t, func(t *testing.T, s *studio) {
			a := s.server().start().play("g", 1)
			a.stop()
			empty := s.server()
			copied := a.copyDisk(s.server())
			a.opt.Backup.URL = strings.Replace(a.opt.Backup.URL, "games", "moved", 1)
			links.Store(a.opt.Backup.URL, a.link)
			for _, v := range []*server{empty, copied, a} {
				v.link.fail(outage)
				assert.ErrorIs(t, v.open(), savepoint.ErrUnavailable)
			}
			assert.Empty(t, empty.files())
		})
	}
}

// A server that starts during an outage cannot know that it has been replaced. It stops when it
// finds out, whether or not its successor is still running.
func TestOutage_ReplacedBeforeTheStart(t *testing.T) {
	for _, running := range []bool{true, false} {
		inStudio(t, func(t *testing.T, s *studio) {
			a := s.server().start().play("g", 1)
			a.stop()
			b := s.server().start().play("g", 2)
			if !running {
				b.stop()
			}
			a.link.fail(down)
			a.start().play("g", 2).link.fail(nil)
			time.Sleep(time.Minute)
			assert.ErrorIs(t, a.move("g"), savepoint.ErrStopped)
			assert.Equal(t, "lost", a.lease())
			a.crash()
			b.stop()
			assert.ErrorIs(t, a.open(), backup.ErrStale)
			time.Sleep(time.Second)
			assert.Equal(t, 3, s.server().start().seq("g"))
		})
	}
}

func TestOutage_IdleSuccessorDoesNotOutrankMoves(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		a.link.fail(down)
		s.server().start().stop()
		a.play("g", 2).crash()
		a.start().play("g", 1).stop()
		assert.Equal(t, 4, s.server().start().seq("g"))
	})
}

func TestOutage_WrongSettingIsNoOutage(t *testing.T) {
	for _, wrong := range []error{fs.ErrPermission, fs.ErrInvalid} {
		inStudio(t, func(t *testing.T, s *studio) {
			a := s.server().start().play("g", 1)
			a.stop()
			a.link.fail(func(context.Context, string, string) error { return wrong })
			assert.ErrorIs(t, a.open(), wrong)
			a.link.fail(nil)
			assert.Equal(t, 1, a.start().seq("g"))
		})
	}
}

// Whichever request fails, a server without a file neither starts empty nor leaves a file.
func TestOutage_NeverReadAsEmpty(t *testing.T) {
	for _, err := range []error{fs.ErrPermission, fmt.Errorf("slow down")} {
		for _, failing := range []string{"PUT probe", "GET lease", "PUT lease", "LIST generations/", "GET generations/", "GET chunks"} {
			inStudio(t, func(t *testing.T, s *studio) {
				s.server().start().play("g", 1).stop()
				b := s.server()
				b.link.fail(func(_ context.Context, method, name string) error {
					if strings.HasPrefix(method+" "+name, failing) {
						return err
					}
					return nil
				})
				assert.ErrorIs(t, b.open(), err, failing)
				assert.Empty(t, b.files(), failing)
			})
		}
	}
}

func TestOutage_BeforeTheFirstCopy(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		a.link.fail(func(_ context.Context, method, name string) error {
			if method == "PUT" && strings.HasPrefix(name, "chunks") {
				return fs.ErrPermission
			}
			return nil
		})
		assert.ErrorContains(t, a.open(), "the first full copy cannot be stored")
		assert.Empty(t, a.files())
		a.link.fail(nil)
		a.start().play("g", 1).crash()
		assert.Equal(t, 1, s.server().start().seq("g"))
	})
}

func TestOutage_DiskNotMounted(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		dir := filepath.Join(t.TempDir(), "mounted")
		require.NoError(t, os.Mkdir(dir, 0o700))
		a, b := s.server(), s.server()
		a.opt.Backup.URL, b.opt.Backup.URL = fileURL(dir), fileURL(dir)
		a.start().play("g", 1).stop()
		require.NoError(t, os.Rename(dir, dir+".away"))
		assert.ErrorContains(t, b.open(), "mount its disk")
		assert.Empty(t, b.files())
		assert.Equal(t, "uncertain", a.start().play("g", 1).lease())
		assert.NoDirExists(t, dir)

		require.NoError(t, os.Rename(dir+".away", dir))
		time.Sleep(time.Minute)
		a.stop()
		assert.Equal(t, 2, b.start().seq("g"))
	})
}

func TestOutage_KeyStore(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		a.stop()
		a.vault.fail(hanging)
		assert.Less(t, took(func() { a.start() }), 5*time.Second)
		assert.Contains(t, a.log.String(), "the key store could not be checked")
		a.vault.fail(nil)
		assert.Equal(t, 1, a.seq("g"))
	})
}
