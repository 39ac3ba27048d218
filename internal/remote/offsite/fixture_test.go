package offsite_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
)

// A bucket is an object store in memory, with conditional writes.
type bucket struct {
	mu       sync.Mutex
	objects  map[string][]byte
	requests map[string]int // by method

	versioned, unconditional bool
}

func newBucket() *bucket { return &bucket{objects: map[string][]byte{}, requests: map[string]int{}} }

func (b *bucket) names(prefix string) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.objects)), func(n string) bool { return !strings.HasPrefix(n, prefix) })
}

// change calls fn with the objects.
func (b *bucket) change(fn func(objects map[string][]byte)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	fn(b.objects)
}

func (b *bucket) count(method string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.requests[method]
}

// A fault runs before each request. If it returns errAnswerLost, the request is still carried out.
type fault func(ctx context.Context, method, name string) error

var errAnswerLost = errors.New("the connection was reset")

func down(context.Context, string, string) error { return errors.New("connection refused") }

func hanging(ctx context.Context, _, _ string) error {
	<-ctx.Done()
	return ctx.Err()
}

// A link is one server's connection to a bucket.
type link struct {
	*bucket
	fault atomic.Pointer[fault]
}

func (l *link) fail(f fault) { l.fault.Store(&f) }

func (l *link) do(ctx context.Context, method, name string, request func() error) error {
	time.Sleep(30 * time.Millisecond)
	var failed error
	if f := l.fault.Load(); f != nil && *f != nil {
		failed = (*f)(ctx, method, name)
		if failed != nil && failed != errAnswerLost {
			return failed
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requests[method]++
	if err := request(); failed == nil {
		return err
	}
	return failed
}

func (l *link) Put(ctx context.Context, name string, data []byte) error {
	return l.do(ctx, "PUT", name, func() error { l.objects[name] = slices.Clone(data); return nil })
}

func (l *link) Read(ctx context.Context, name string) (data []byte, version string, err error) {
	err = l.do(ctx, "GET", name, func() error {
		data = l.objects[name]
		if data == nil {
			return fs.ErrNotExist
		}
		return nil
	})
	return data, string(data), err // Like an ETag, the version follows from the content.
}

func (l *link) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	data, _, err := l.Read(ctx, name)
	return io.NopCloser(bytes.NewReader(data)), err
}

func (l *link) Swap(ctx context.Context, name, version string, data []byte) (string, error) {
	return string(data), l.do(ctx, "PUT", name, func() error {
		if string(l.objects[name]) != version && !l.unconditional {
			return backup.ErrChanged
		}
		l.objects[name] = slices.Clone(data)
		return nil
	})
}

func (l *link) ListPage(ctx context.Context, prefix, _ string) ([]string, string, error) {
	err := l.do(ctx, "LIST", prefix, func() error { return nil })
	return l.names(prefix), "", err
}

func (l *link) Delete(ctx context.Context, name string) error {
	return l.do(ctx, "DELETE", name, func() error { delete(l.objects, name); return nil })
}

func (l *link) Versioned(ctx context.Context) (bool, error) {
	return l.versioned, l.do(ctx, "GET", "?versioning", func() error { return nil })
}

// links maps the URLs of the tests to their links.
var links sync.Map

func init() {
	backup.Register("test", func(url string) (backup.Target, error) {
		l, _ := links.Load(url)
		return l.(*link), nil
	})
}

// A studio has a bucket for the backup and one for keys.
type studio struct {
	t             *testing.T
	name          string
	objects, keys *bucket
}

// inStudio runs a test on simulated time.
func inStudio(t *testing.T, test func(t *testing.T, s *studio)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // Requests that were abandoned must end.
		test(t, &studio{t, "studio", newBucket(), newBucket()})
	})
}

// A server is a disk and an application. Its options may be changed before each start.
type server struct {
	t           *testing.T
	path        string
	opt         savepoint.Options
	link, vault *link
	log         logBuffer

	db    *savepoint.DB
	games *savepoint.Store[savepoint.Doc]
}

func (s *studio) server() *server {
	v := &server{t: s.t, path: filepath.Join(s.t.TempDir(), "games.db"), link: &link{bucket: s.objects}, vault: &link{bucket: s.keys}}
	v.opt = savepoint.Options{
		Backup:      backup.Options{URL: fmt.Sprintf("test://%s/games?link=%p", s.name, v)},
		KeyStoreURL: fmt.Sprintf("test://keys/games?link=%p", v),
		Logger:      slog.New(slog.NewTextHandler(&v.log, &slog.HandlerOptions{Level: slog.LevelWarn})),
		RetainEvery: -1, ScrubEvery: -1, NoVerify: true,
	}
	links.Store(v.opt.Backup.URL, v.link)
	links.Store(v.opt.KeyStoreURL, v.vault)
	return v
}

type logBuffer struct {
	mu sync.Mutex
	b  strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) String() string {
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func (s *server) open() error { return s.openContext(context.Background()) }

func (s *server) openContext(ctx context.Context) error {
	db, err := savepoint.OpenContext(ctx, s.path, &s.opt)
	if err != nil {
		return err
	}
	s.t.Cleanup(func() { _ = db.Close() })
	k := document.Kind("game")
	k.Erasable = true
	k.Final = []string{"over"}
	k.Retention.ArchiveAfter = time.Second
	s.db = db
	s.games, err = savepoint.Register(db, k)
	return err
}

func (s *server) start() *server {
	s.t.Helper()
	require.NoError(s.t, s.open())
	return s
}

func (s *server) stop() {
	s.t.Helper()
	require.NoError(s.t, s.db.Close())
}

// crash stops the server without letting it store anything more or release its lease.
func (s *server) crash() {
	s.link.fail(down)
	_ = s.db.Close()
	s.link.fail(nil)
}

func (s *server) move(id string) error {
	_, err := s.games.Append(context.Background(), id, document.Transition{Action: "play", To: "playing", Update: map[string]any{"by": "ann"}})
	return err
}

// play makes moves, and lets the time pass in which the backup stores them.
func (s *server) play(id string, moves int) *server {
	s.t.Helper()
	for range moves {
		require.NoError(s.t, s.move(id))
	}
	time.Sleep(2 * time.Second)
	return s
}

// archive finishes a game and lets retention archive it.
func (s *server) archive(id string) {
	s.t.Helper()
	_, err := s.games.Append(context.Background(), id, document.Transition{Action: "finish", To: "over"})
	require.NoError(s.t, err)
	for range 2 {
		_, err = s.db.Retain(context.Background())
		require.NoError(s.t, err)
		time.Sleep(2 * time.Second)
	}
}

func (s *server) seq(id string) int {
	s.t.Helper()
	st, err := s.games.Load(context.Background(), id)
	require.NoError(s.t, err)
	return int(st.Seq)
}

func (s *server) lease() string { return s.db.Stats().Continuous.Lease }

// files returns the names on the server's disk.
func (s *server) files() (names []string) {
	entries, err := os.ReadDir(filepath.Dir(s.path))
	require.NoError(s.t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// copyDisk copies all files of a stopped server to another one.
func (s *server) copyDisk(to *server) *server {
	require.NoError(s.t, os.CopyFS(filepath.Dir(to.path), os.DirFS(filepath.Dir(s.path))))
	return to
}

// took returns the simulated time that fn takes.
func took(fn func()) time.Duration {
	began := time.Now()
	fn()
	return time.Since(began)
}
