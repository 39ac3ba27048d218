//go:build slow

package continuous_test

import (
	"context"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// without returns a copy of a target without the objects whose names contain one of the texts.
func without(m *fakestore.Memory, texts ...string) *fakestore.Memory {
	m = m.Copied()
	for _, text := range texts {
		maps.DeleteFunc(m.Objects, func(name string, _ []byte) bool { return strings.Contains(name, text) })
	}
	return m
}

// altered returns a copy of a target in which the objects whose names contain a text are changed.
func altered(m *fakestore.Memory, text string, change func([]byte) []byte) *fakestore.Memory {
	m = m.Copied()
	for name, b := range m.Objects {
		if strings.Contains(name, text) {
			m.Objects[name] = change(b)
		}
	}
	return m
}

func truncated(b []byte) []byte { return b[:len(b)/2] }
func corrupted(b []byte) []byte { return append([]byte{^b[0]}, b[1:]...) }

// killedDuringCopy opens the server's file, runs work, and returns the target as it is when the
// manifest of the first full copy is about to be stored. The file is then lost.
func (s *server) killedDuringCopy(work func()) *fakestore.Memory {
	bucket := &fakestore.Bucket{}
	bucket.Objects, bucket.Puts = s.target.Copied().Objects, map[string]int{}
	bucket.SetHook(func(ctx context.Context, method, name string) error {
		if method == "PUT" && strings.Contains(name, "/copies/") {
			return fakestore.Hang(ctx)
		}
		return nil
	})
	o := s.opt
	o.Backup.Target = bucket
	db, err := savepoint.Open(s.path, &o)
	require.NoError(s.t, err)
	s.Store, err = savepoint.Register(db, chatKind())
	require.NoError(s.t, err)
	work()
	time.Sleep(time.Second)
	left := bucket.Copied()
	bucket.SetHook(nil)
	require.NoError(s.t, db.Close())
	require.NoError(s.t, os.Remove(s.path))
	return left
}

// TestRestore_Empty checks that a target without a backup is distinguished from a broken backup.
func TestRestore_Empty(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first := newServer(t, 0).killedDuringCopy(func() {})
		require.Positive(t, first.Count("chunks/"))
		s := newServer(t, 0)
		played := s.killedDuringCopy(func() { s.say("a", 1) })
		s.start()
		s.say("a", 2)
		s.stop()
		used := s.target
		with := func(m *fakestore.Memory, name string) *fakestore.Memory {
			m = m.Copied()
			require.NoError(t, m.Put(t.Context(), name, []byte("x")))
			return m
		}
		failing := func(prefix string, err error) backup.Target {
			b := &fakestore.Bucket{}
			b.SetHook(func(_ context.Context, _, name string) error {
				if strings.HasPrefix(name, prefix) {
					return err
				}
				return nil
			})
			return b
		}
		restoreFrom := func(target backup.Target) error {
			path := filepath.Join(t.TempDir(), "games.db")
			_, err := backup.Restore(t.Context(), target, path, backup.Moment{})
			assert.NoFileExists(t, path)
			return err
		}
		for name, target := range map[string]backup.Target{
			"nothing":                      &fakestore.Memory{},
			"a new directory":              backup.Dir(filepath.Join(t.TempDir(), "games.db")),
			"a lease":                      with(without(first, ""), "lease"),
			"killed during the first copy": first,
			"killed before the first log":  without(first, "/log/"),
			"closed during the first copy": without(first, "busy/"),
			"killed after the start":       without(first, "/log/", "busy/", "chunks/"),
			"killed while storing a start": altered(without(first, "/log/", "busy/", "chunks/"), "/start", truncated),
		} {
			err := restoreFrom(target)
			assert.ErrorIs(t, err, backup.ErrEmpty, name)
			assert.ErrorAs(t, err, new(*backup.MomentError), name)
		}
		dir := t.TempDir()
		assert.ErrorContains(t, restoreFrom(backup.Dir(dir)), "there is no backup yet in "+dir)
		for name, target := range map[string]backup.Target{
			"records but no copy":    played,
			"no chunks":              without(used, "chunks/"),
			"no manifests":           without(used, "/copies/"),
			"corrupt chunks":         altered(used, "chunks/", corrupted),
			"corrupt manifests":      altered(used, "/copies/", corrupted),
			"truncated manifests":    altered(used, "/copies/", truncated),
			"only chunks":            without(used, "generations/"),
			"only a log":             without(used, "/start", "/copies/", "chunks/"),
			"a start and chunks":     without(used, "/log/", "/copies/"),
			"a corrupt start":        altered(without(used, "/log/", "/copies/", "chunks/"), "/start", corrupted),
			"a newer start":          altered(without(used, "/log/", "/copies/", "chunks/"), "/start", newerStart),
			"only the archive":       with(without(first, ""), "archive/chat/a"),
			"leftovers and archive":  with(first, "archive/chat/a"),
			"names of a newer kind":  with(without(first, ""), "generations/v2/000001/start"),
			"a disk is not mounted":  backup.Dir(filepath.Join(t.TempDir(), "mnt", "games.db")),
			"an outage":              failing("", fakestore.ErrTransient),
			"a refusal":              failing("", fs.ErrPermission),
			"a list is not found":    failing("", fs.ErrNotExist),
			"chunks cannot be seen":  failing("chunks/", fs.ErrPermission),
			"archive cannot be seen": failing("archive/", fakestore.ErrTransient),
		} {
			err := restoreFrom(target)
			assert.Error(t, err, name)
			assert.NotErrorIs(t, err, backup.ErrEmpty, name)
		}
	})
}

// TestRestore_AbortiveGeneration kills servers that had to start with a full copy, before that copy
// is stored. A restore of the latest state ignores them unless they have stored a record or an
// edit.
func TestRestore_AbortiveGeneration(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		work     func(s *server)
		restores bool
	}{
		"idle":     {func(*server) {}, true},
		"a record": {func(s *server) { s.say("a", 1) }, false},
		"a purge":  {func(s *server) { require.NoError(s.t, s.Purge(s.t.Context(), "a")) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "a record" || long.Race())
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t, 0)
				s.start()
				want := s.say("a", 2)
				s.stop()
				require.NoError(t, os.Remove(s.path))
				first := s.generation()
				for _, work := range []func(){func() { test.work(s) }, func() {}} {
					_, err := backup.Restore(t.Context(), s.target, s.path, backup.Moment{Generation: first, Pos: want.pos})
					require.NoError(t, err)
					s.target = s.killedDuringCopy(work)
					if !test.restores {
						assert.Equal(t, want.pos, s.requireFails(backup.Moment{}).Nearest.Pos)
						continue
					}
					s.requireRestores(backup.Moment{}, want)
				}
				if test.restores {
					for _, part := range []string{"/log/", "/start"} {
						intact := s.target
						s.target = altered(intact, s.generation()+part, truncated)
						if part == "/start" {
							s.target = without(s.target, s.generation()+"/log/")
						}
						s.requireRestores(backup.Moment{}, want)
						s.target = intact
					}
					s.opt.Backup.Target = s.target
					_, err := backup.Restore(t.Context(), s.target, s.path, backup.Moment{})
					require.NoError(t, err)
					s.start()
					assert.Zero(t, s.DB().Stats().Continuous.Copies)
					want = s.say("a", 1)
					s.stop()
					s.requireRestores(backup.Moment{}, want)
				}
			})
		})
	}
}
