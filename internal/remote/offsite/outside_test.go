package offsite_test

import (
	"context"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
)

func TestArchive_IsUploadedOnce(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		url := a.opt.Backup.URL
		a.opt.Backup.URL = ""
		a.opt.Retention.ArchiveAfter = time.Second
		a.start().play("g", 3).archive("g")
		a.stop()
		require.DirExists(t, a.path+".archive")

		a.opt.Backup.URL = url
		a.start().stop()
		assert.NoDirExists(t, a.path+".archive")
		assert.Len(t, s.objects.names("archive/"), 1)
		b := s.server().start()
		restored, err := b.games.Unarchive(t.Context(), "g")
		require.NoError(t, err)
		assert.NotZero(t, restored.Records)
		assert.NoError(t, b.games.Purge(t.Context(), "g"))
		assert.Empty(t, s.objects.names("archive/"))
	})
}

func TestArchive_OutageKeepsRecords(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 3)
		a.link.fail(down)
		_, err := a.games.Delete(t.Context(), "g")
		require.NoError(t, err)
		for range 2 {
			_, _ = a.db.Retain(t.Context())
			time.Sleep(2 * time.Second)
		}
		_, err = a.games.At(t.Context(), "g", savepoint.AtSeq(1))
		assert.NoError(t, err)
	})
}

// A copy of the bucket shares the key store with a server that is still running.
func TestKeyStore_CopiedBucketDoesNotOwnKeys(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		staging := &studio{t, "staging", newBucket(), s.keys}
		s.objects.change(func(objects map[string][]byte) { maps.Copy(staging.objects.objects, objects) })
		for range 2 { // also after the copy has lost its own disk
			b := staging.server().start()
			assert.ErrorContains(t, b.games.Purge(t.Context(), "g"), "this database is a copy")
			b.stop()
		}
		assert.Len(t, s.keys.names(""), 1)
		assert.NoError(t, a.games.Purge(t.Context(), "g"))
	})
}

func TestKeyStore_Refused(t *testing.T) {
	for want, spoil := range map[string]func(*server){
		"versioning":  func(v *server) { v.vault.versioned = true },
		"same bucket": func(v *server) { v.opt.KeyStoreURL = "test://studio/keys" },
		"permission":  func(v *server) { v.vault.fail(func(context.Context, string, string) error { return fs.ErrPermission }) },
		"mount":       func(v *server) { v.opt.KeyStoreURL = fileURL(filepath.Join(v.path, "..", "missing")) },
	} {
		inStudio(t, func(t *testing.T, s *studio) {
			a := s.server()
			spoil(a)
			assert.ErrorContains(t, a.open(), want)
			assert.Empty(t, a.files())
			assert.Empty(t, s.objects.names(""))
		})
	}
}

func TestTogether(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want bool
	}{
		{"s3://studio/keys", "s3://studio/games", true},
		{"s3://studio/keys?endpoint=http://a", "s3://studio/games", true},
		{"s3://studio/keys?endpoint=http://a", "s3://studio/games?endpoint=http://b", false},
		{"s3://studio-keys/games", "s3://studio/games", false},
		{"file:///mnt/games/keys", "file:///mnt/games/", true},
		{"file:///mnt", "file:///mnt/x/../games", true},
		{"file:///mnt/games", "file:///mnt/games", true},
		{"file:///mnt/games-keys", "file:///mnt/games", false},
		{"file:///studio", "s3://studio", false},
		{"", "", false},
	} {
		assert.Equal(t, c.want, offsite.Together(c.a, c.b), "%s and %s", c.a, c.b)
	}
}

func TestURL_BadInput(t *testing.T) {
	const secret = "wJalr/XUtn+FEMI"
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	for url, want := range map[string]string{
		"s3://bucket/games":                            `import _ "github.com/liap-tui/savepoint/s3"`,
		"s3://AKIA:" + secret + "@bucket/games":        "without credentials",
		"s3://AKIA:wJalr@bucket/games":                 "contains credentials",
		"gs://bucket/games?secret=" + secret:           "gs:// is unknown",
		"gs://b/g?endpoint=http://u:" + secret + "@h/": "gs:// is unknown",
		"/mnt/backup":                                  "use one such as",
		"file://mnt/backup":                            "three slashes",
		fileURL(file):                                  "is a file",
	} {
		dir := t.TempDir()
		for _, o := range []*savepoint.Options{{Backup: backup.Options{URL: url}}, {KeyStoreURL: url}} {
			_, err := savepoint.Open(filepath.Join(dir, "games.db"), o)
			require.ErrorContains(t, err, want)
			assert.ErrorIs(t, err, fs.ErrInvalid)
			assert.NotContains(t, err.Error()+o.Sources(), "wJalr")
		}
		entries, err := os.ReadDir(dir)
		require.NoError(t, err)
		assert.Empty(t, entries)
	}
}

func TestURL_IsNeverTakenForAPath(t *testing.T) {
	for _, variable := range []string{"BACKUP_DIRECTORY", "SNAPSHOT_STORES", "ENCRYPTION_KEY_FILE"} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, "s3://AKIA:wJalr@bucket/games")
			_, err := savepoint.FromEnv(nil)
			require.ErrorContains(t, err, "takes a path, not a URL")
			assert.NotContains(t, err.Error(), "wJalr")
		})
	}
	_, err := savepoint.Open(filepath.Join(t.TempDir(), "games.db"), &savepoint.Options{Backup: backup.Options{Directory: "s3://bucket/games"}})
	assert.ErrorContains(t, err, "BACKUP_URL")
}

func TestURL_Changed(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		a.stop()
		a.start().stop()
		assert.NotContains(t, a.log.String(), "has changed")
		a.opt.Backup.URL = fileURL(t.TempDir())
		a.opt.KeyStoreURL = fileURL(t.TempDir())
		a.start()
		assert.Regexp(t, `backup has changed.*was=test://studio/games `, a.log.String())
		assert.Regexp(t, `key store has changed.*was=test://keys/games `, a.log.String())
	})
}

func TestURL_OfFormerDirectory(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		b := s.server()
		dir := t.TempDir()
		a.opt.Backup = backup.Options{Directory: dir}
		a.opt.Retention.ArchiveAfter = time.Hour
		a.start().play("g", 1).stop()
		b.opt.Backup.URL = fileURL(dir)
		assert.ErrorContains(t, b.open(), "add /games.db to the URL")
		b.opt.Backup.URL += "/games.db"
		assert.Equal(t, 1, b.start().seq("g"))
	})
}
