//go:build unix

package drill

import (
	"errors"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

const (
	backupBucket = "studio"
	keyBucket    = "studio-keys"
	prefix       = "games"

	// waitLimit limits every wait. Only a failing test reaches it.
	waitLimit = 3 * time.Minute
)

// A site is a MinIO server and the settings that all game servers of a drill share.
type site struct {
	t     testing.TB
	minio *miniotest.Server
	env   []string
}

func newSite(t testing.TB, minio *miniotest.Server, settings ...string) *site {
	minio.CreateBucket(t, backupBucket, keyBucket)
	return &site{t, minio, slices.Concat(minio.Environ(), through(minio.Endpoint), []string{"BACKUP_LEASE_SECONDS=3"}, settings)}
}

// through returns the settings for reaching both buckets at an endpoint.
func through(endpoint string) []string {
	return []string{
		"BACKUP_URL=" + miniotest.URL(endpoint, backupBucket+"/"+prefix),
		"KEY_STORE_URL=" + miniotest.URL(endpoint, keyBucket+"/"+prefix),
	}
}

// withoutBackup are the settings of a server that has its archive beside the file.
var withoutBackup = []string{"BACKUP_URL=", "BACKUP_LEASE_SECONDS=", "BACKUP_STRICT=", "COMPLETED_GAME_RETENTION_HOURS=24"}

// encryption returns the setting for a new key file, which outlives the servers' disks.
func encryption(t testing.TB) string {
	file := filepath.Join(t.TempDir(), "savepoint.keys")
	require.NoError(t, os.WriteFile(file, []byte("1 "+strings.Repeat("5a", 32)+"\n"), 0o600))
	return "ENCRYPTION_KEY_FILE=" + file
}

// newDisk returns the path of a database in a new, empty directory.
func (s *site) newDisk() string { return filepath.Join(s.t.TempDir(), "games.db") }

// process returns the command that runs the test binary in a role.
func (s *site) process(role string, settings []string, args ...string) *exec.Cmd {
	program, err := os.Executable()
	require.NoError(s.t, err)
	cmd := exec.Command(program, args...)
	cmd.Env = slices.Concat(s.env, settings, []string{roleVariable + "=" + role})
	return cmd
}

// savepoint runs the savepoint command, and returns its output and exit status.
func (s *site) savepoint(args ...string) (string, int) {
	s.t.Helper()
	cmd := s.process("command", nil, args...)
	out, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); !exited {
		require.NoError(s.t, err)
	}
	assertNoCredentials(s.t, cmd, string(out))
	return string(out), cmd.ProcessState.ExitCode()
}

// restore restores the backup with the command, and returns the games in the restored file.
func (s *site) restore(flags ...string) map[string]gameView {
	s.t.Helper()
	path := s.newDisk()
	out, code := s.savepoint(append([]string{"restore", path}, flags...)...)
	require.Zero(s.t, code, out)
	reader := s.start("reader", path, withoutBackup...)
	defer reader.kill()
	return reader.games()
}

// assertValid checks that the command finds no problem in the backup.
func (s *site) assertValid() {
	s.t.Helper()
	out, code := s.savepoint("backups", "validate", s.newDisk())
	assert.Zero(s.t, code, out)
}

// assertNoCredentials checks that the output of a process contains none of its credentials.
func assertNoCredentials(t testing.TB, cmd *exec.Cmd, output string) {
	t.Helper()
	for _, variable := range cmd.Env {
		name, value, _ := strings.Cut(variable, "=")
		if value == "" || !slices.Contains([]string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"}, name) {
			continue
		}
		for line := range strings.Lines(output) {
			if strings.Contains(line, value) || strings.Contains(line, url.QueryEscape(value)) {
				t.Errorf("%s appears in the output of %q: %s", name, cmd.Args[1:], line)
				break
			}
		}
	}
}

// objects returns the names of the objects in a bucket that contain part.
func (s *site) objects(bucket, part string) []string {
	var names []string
	for pages := s3.NewListObjectsV2Paginator(s.minio.Client(), &s3.ListObjectsV2Input{Bucket: &bucket}); pages.HasMorePages(); {
		page, err := pages.NextPage(s.t.Context())
		require.NoError(s.t, err)
		for _, object := range page.Contents {
			if strings.Contains(*object.Key, part) {
				names = append(names, *object.Key)
			}
		}
	}
	return names
}

func (s *site) get(bucket, name string) []byte {
	object, err := s.minio.Client().GetObject(s.t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: &name})
	require.NoError(s.t, err)
	defer object.Body.Close()
	data, err := io.ReadAll(object.Body)
	require.NoError(s.t, err)
	return data
}

// remove deletes an object, and returns a function that puts it back.
func (s *site) remove(bucket, name string) (undo func()) {
	data := s.get(bucket, name)
	_, err := s.minio.Client().DeleteObject(s.t.Context(), &s3.DeleteObjectInput{Bucket: &bucket, Key: &name})
	require.NoError(s.t, err)
	return func() {
		_, err := s.minio.Client().PutObject(s.t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &name, Body: strings.NewReader(string(data))})
		require.NoError(s.t, err)
	}
}

// await waits until done reports true.
func await(t testing.TB, what string, done func() bool) {
	t.Helper()
	for limit := time.Now().Add(waitLimit); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}
