//go:build slow

package cli_test

import (
	"context"
	"io"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// A bucket is a directory that is reached as bucket://name, lists in pages, and can fail.
type bucket struct {
	backup.Target
	dir, url string
	fault    atomic.Pointer[error]
	pages    atomic.Int64
}

var buckets sync.Map

func init() {
	backup.Register("bucket", func(address string) (backup.Target, error) {
		b, _ := buckets.Load(address)
		return b.(*bucket), nil
	})
}

func newBucket(t *testing.T, name string) *bucket {
	b := &bucket{dir: t.TempDir(), url: "bucket://" + name}
	b.Target = backup.Dir(b.dir)
	buckets.Store(b.url, b)
	return b
}

func (b *bucket) fileURL() string {
	return (&url.URL{Scheme: "file", Path: "/" + strings.TrimPrefix(filepath.ToSlash(b.dir), "/")}).String()
}

func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := b.fault.Load(); err != nil {
		return nil, *err
	}
	return b.Target.Get(ctx, name)
}

func (b *bucket) ListPage(ctx context.Context, prefix, token string) ([]string, string, error) {
	b.pages.Add(1)
	if err := b.fault.Load(); err != nil {
		return nil, "", *err
	}
	return b.Target.ListPage(ctx, prefix, token)
}

// names returns the names of the objects that contain text.
func (b *bucket) names(t *testing.T, text string) (found []string) {
	all, err := fakestore.List(t.Context(), b, "")
	require.NoError(t, err)
	for _, name := range all {
		if strings.Contains(name, text) {
			found = append(found, name)
		}
	}
	return found
}

// lose deletes the one object whose name contains text.
func (b *bucket) lose(t *testing.T, text string) {
	t.Helper()
	names := b.names(t, text)
	require.Len(t, names, 1)
	require.NoError(t, os.Remove(filepath.Join(b.dir, names[0])))
}

// A site is a server of rooms.db, with a backup, an archive and a key store in buckets. The
// erasable machines room/ann and room/bob have four records each, and bob's are in two archived
// segments.
type site struct {
	*savepoint.DB
	rooms      *savepoint.Store[savepoint.Doc]
	data, keys *bucket
}

func newSite(t *testing.T, o savepoint.Options) *site {
	t.Chdir(t.TempDir())
	s := &site{data: newBucket(t, "data"), keys: newBucket(t, "keys")}
	var err error
	o.Archive, err = offsite.Archive(s.data.url)
	require.NoError(t, err)
	o.KeyStore, err = offsite.KeyStore(s.keys.url)
	require.NoError(t, err)
	o.Backup.Target = s.data
	s.open(t, o)
	for _, id := range []string{"ann", "bob"} {
		s.play(t, id, 4)
	}
	for _, to := range []uint64{2, 4} {
		_, err = s.rooms.Compact(t.Context(), "bob", savepoint.AtSeq(to))
		require.NoError(t, err)
	}
	return s
}

func (s *site) open(t *testing.T, o savepoint.Options) {
	o.Logger = slog.New(slog.DiscardHandler)
	db, err := savepoint.Open("rooms.db", &o)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	kind := document.Kind("room")
	kind.Erasable = o.KeyStore != nil || o.KeyStoreURL != ""
	s.DB = db
	s.rooms, err = savepoint.Register(db, kind)
	require.NoError(t, err)
}

func (s *site) play(t *testing.T, id string, moves int) {
	for range moves {
		_, err := s.rooms.Append(t.Context(), id, document.Transition{Action: "deal"})
		require.NoError(t, err)
	}
}

// exits runs a command line, checks its exit status, and returns everything that it printed.
func exits(t *testing.T, want int, line string) string {
	t.Helper()
	code, out, errs := run(t, strings.Fields(line)...)
	assert.Equal(t, want, code, "%s: %s", line, errs)
	return out + errs
}
