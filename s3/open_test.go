package s3_test

import (
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

// assertOpenFails checks the error of Open, and that it creates no file and logs no credential.
func assertOpenFails(t *testing.T, o savepoint.Options, kind error, words string) {
	t.Helper()
	var log strings.Builder
	o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	dir := t.TempDir()
	db, err := savepoint.Open(filepath.Join(dir, "games.db"), &o)
	if err == nil {
		db.Close()
	}
	assertFailure(t, err, kind, words)
	assertNoCredentials(t, log.String())
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Empty(t, files)
}

func backupAt(url string) savepoint.Options {
	return savepoint.Options{Backup: backup.Options{URL: url}}
}

// assertEachFails opens a database with each mistake, as its backup and as its key store.
func assertEachFails(t *testing.T, all map[string]mistake) {
	for name, m := range all {
		t.Run(name, func(t *testing.T) {
			miniotest.Setenv(t, m.env...)
			assertOpenFails(t, backupAt(m.url), m.kind, m.words)
			assertOpenFails(t, savepoint.Options{KeyStoreURL: m.url}, m.kind, m.words)
		})
	}
}

func TestOpen_MalformedSettings(t *testing.T) { assertEachFails(t, malformed(t, forbidRequests(t))) }

func TestOpen_WrongSettings(t *testing.T) {
	s := miniotest.StartTLS(t)
	s.CreateBucket(t, "studio")
	s.Setenv(t)
	assertEachFails(t, mistakes(t, s))
}

func TestOpen_Refusals(t *testing.T) {
	all := map[string]mistake{}
	for name, r := range refusals {
		all[name] = mistake{url: miniotest.URL(serve(t, r.handler), "studio/games"), kind: r.kind, words: r.words}
	}
	assertEachFails(t, all)
}

func TestOpen_AStoreThatIgnoresConditions(t *testing.T) {
	endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Query().Has("list-type"):
			respond(200, page(last))(w, r)
		case r.Method == http.MethodGet:
			respond(404, s3Error("NoSuchKey", ""))(w, r)
		default:
			stored(w, r)
		}
	})
	assertOpenFails(t, backupAt(miniotest.URL(endpoint, "studio")), errors.ErrUnsupported, "BACKUP_LEASE_SECONDS=off")
}

func TestOpen_AVersionedKeyStore(t *testing.T) {
	s := miniotest.Start(t)
	s.CreateBucket(t, "studio", "keys")
	s.Setenv(t)
	o := backupAt(s.URL("studio/games"))
	o.KeyStoreURL = s.URL("keys/games")
	for _, enabled := range []bool{true, false} {
		s.SetVersioning(t, "keys", enabled)
		assertOpenFails(t, o, nil, "versioning was never enabled")
	}
}

func TestOpen_AMissingPermission(t *testing.T) {
	s := miniotest.Start(t)
	s.CreateBucket(t, "studio")
	s.Setenv(t)
	for missing, document := range map[string]string{
		"ListBucket": policy("studio", "", "GetObject PutObject"),
		"GetObject":  policy("studio", "ListBucket", "PutObject"),
		"PutObject":  policy("studio", "ListBucket", "GetObject"),
	} {
		t.Run(missing, func(t *testing.T) {
			miniotest.Setenv(t, s.Restricted(t, document).Env("AWS")...)
			assertOpenFails(t, backupAt(s.URL("studio/games")), fs.ErrPermission, "s3:"+missing)
		})
	}
}

// A backup works with and without the permission to delete. A key store needs it.
func TestOpen_MinimalPolicies(t *testing.T) {
	s := miniotest.Start(t)
	s.Setenv(t)
	for bucket, actions := range map[string]string{"deletes": "GetObject PutObject DeleteObject", "keeps": "GetObject PutObject"} {
		t.Run(bucket, func(t *testing.T) {
			ctx, keys := t.Context(), bucket+"-keys"
			s.CreateBucket(t, bucket, keys)
			miniotest.Setenv(t, s.Restricted(t, policy(bucket, "ListBucket", actions)).Env("AWS")...)
			miniotest.Setenv(t, s.Restricted(t, policy(keys, "ListBucket GetBucketVersioning", "GetObject PutObject DeleteObject")).Env("KEYS")...)
			o := backupAt(s.URL(bucket + "/games"))
			o.KeyStoreURL = s.URL(keys+"/games") + "&credentials=KEYS"
			o.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
			kind := document.Kind("games")
			kind.Erasable = true
			// Each run begins with an empty disk.
			for run := uint64(1); run <= 3; run++ {
				db, err := savepoint.Open(filepath.Join(t.TempDir(), "games.db"), &o)
				require.NoError(t, err)
				defer db.Close()
				games, err := savepoint.Register(db, kind)
				require.NoError(t, err)
				head, err := games.Append(ctx, "g-1", document.Update{Set: map[string]any{"run": run}})
				require.NoError(t, err)
				assert.EqualValues(t, run, head.Seq)
				if run == 3 {
					require.NoError(t, games.Purge(ctx, "g-1"))
				}
				require.NoError(t, db.Close())
			}
		})
	}
}
