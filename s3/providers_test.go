package s3_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

// A provider is a store's behavior according to its documentation or to public reports.
type provider struct {
	name    string
	sources []string
	behavior
}

var googleSources = []string{
	"https://github.com/benbjohnson/litestream/issues/1386",
	"https://docs.cloud.google.com/storage/docs/request-preconditions",
	"https://cloud.google.com/storage/docs/soft-delete",
	"https://github.com/delta-io/delta-rs/issues/2451",
	"https://github.com/rclone/rclone/issues/8373",
}

var providers = []provider{
	{"Amazon S3", []string{"https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-writes.html"}, behavior{}},
	{"Ceph, Hetzner, DigitalOcean", []string{
		"https://github.com/block/buzz/issues/3002",
		"https://github.com/benbjohnson/litestream/pull/1509",
		"https://github.com/slatedb/slatedb/issues/1818",
	}, behavior{unquotedETags: true}},
	{"Cloudflare R2", []string{
		"https://developers.cloudflare.com/r2/platform/limits",
		"https://github.com/apache/opendal/pull/2226",
	}, behavior{writeInterval: time.Second, requiresQuotes: true}},
	{"Tigris", []string{
		"https://tigrisdata.com/docs/concepts/consistency",
		"https://tigrisdata.com/docs/objects/consistency",
		"https://github.com/benbjohnson/litestream.io/issues/198",
	}, behavior{listsLate: true}},
	// Google documents If-Match only for reads, and not what it does with a write that has one.
	{"Google ignoring conditions", googleSources,
		behavior{altersEncoding: true, rejectsID: true, softDelete: true, writeInterval: time.Second, ignoresConditions: true}},
	{"Google rejecting conditions", googleSources,
		behavior{altersEncoding: true, rejectsID: true, softDelete: true, writeInterval: time.Second, conditionStatus: 400, conditionCode: "InvalidArgument"}},
	{"Backblaze B2", []string{
		"https://github.com/hashicorp/terraform/issues/37143",
		"https://github.com/sathinduga/obsidian-s3-sync-and-backup/issues/78",
		"https://backblaze.com/docs/cloud-storage-s3-compatible-api-bucket-versions",
	}, behavior{versioned: true, conditionStatus: 501, conditionCode: "NotImplemented"}},
	{"ActiveScale", []string{"https://github.com/rclone/rclone/issues/8373"}, behavior{rejectsID: true}},
}

// TestProviders runs the drill against an imitation of each provider or, with the flag -port,
// against a real store that supports the lease.
func TestProviders(t *testing.T) {
	miniotest.Isolate(t)
	miniotest.Setenv(t, miniotest.Root.Env("AWS")...)
	if *otherPort != 0 {
		drill(t, fmt.Sprint("http://127.0.0.1:", *otherPort), behavior{})
		return
	}
	var drills sync.WaitGroup // They mostly wait, so the flag -parallel need not limit them.
	for _, p := range providers {
		drills.Go(func() {
			t.Run(p.name, func(t *testing.T) {
				t.Log("sources:", p.sources)
				server := httptest.NewServer(imitate(p.behavior))
				t.Cleanup(server.Close)
				drill(t, server.URL, p.behavior)
			})
		})
	}
	drills.Wait()
}

// drill follows the advice of Open's errors, and then plays, restarts, deploys, loses the disk and
// restores. The store at endpoint is expected to behave like b.
func drill(t *testing.T, endpoint string, b behavior) {
	h := &host{t: t, path: filepath.Join(t.TempDir(), "games.db"), lease: "held"}
	h.options = backupAt(miniotest.URL(endpoint, "studio/drill"))
	h.options.KeyStoreURL = miniotest.URL(endpoint, "studio-keys/drill")
	h.options.Backup.Lease = 3 * time.Second
	if b.versioned {
		assertOpenFails(t, h.options, nil, "versioning was never enabled")
		h.options.KeyStoreURL, h.options.KeyStore = "", keystore.Dir(t.TempDir())
	}
	if b.ignoresConditions || b.conditionStatus != 0 {
		assertOpenFails(t, h.options, errors.ErrUnsupported, "set BACKUP_LEASE_SECONDS=off")
		h.options.Backup.Lease, h.lease = -1, ""
	}
	h.options.Logger = slog.New(slog.NewTextHandler(h, nil))

	h.start(t.Context())
	h.play()
	require.NoError(t, h.db.Close())
	assert.Equal(t, b.softDelete, strings.Contains(h.logged(), "--clear-soft-delete"), "the warning about soft delete")

	h.start(t.Context())
	h.play()
	h.deploy()
	h.play()
	if h.lease != "" {
		second := h.options
		second.LockTimeout = time.Millisecond
		_, err := savepoint.Open(filepath.Join(t.TempDir(), "games.db"), &second)
		require.ErrorIs(t, err, savepoint.ErrLocked)
		h.play()
	}

	// A handover to nobody leaves the lease held, as a crash does.
	require.NoError(t, h.leave(func() {}))
	require.NoError(t, os.RemoveAll(filepath.Dir(h.path)))
	h.path = filepath.Join(t.TempDir(), "games.db")
	h.start(t.Context())
	h.play()
	require.NoError(t, h.db.Close())

	h.path = filepath.Join(t.TempDir(), "games.db")
	_, err := backup.Restore(t.Context(), at(t, h.options.Backup.URL).optional, h.path, backup.Moment{})
	require.NoError(t, err)
	h.start(t.Context())
	require.NoError(t, h.db.Close())
}

// A host runs one server after another, which all play the same erasable game.
type host struct {
	t       *testing.T
	path    string
	options savepoint.Options
	lease   string // the expected state
	moves   uint64 // acknowledged by all servers
	db      *savepoint.DB
	games   *savepoint.Store[savepoint.Doc]

	mu  sync.Mutex
	log strings.Builder
}

func (h *host) Write(p []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.log.Write(p)
}

func (h *host) logged() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.log.String()
}

// start starts a server, and checks that it has every move.
func (h *host) start(ctx context.Context) {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	db, err := savepoint.OpenContext(ctx, h.path, &h.options)
	require.NoError(h.t, err, h.logged())
	h.t.Cleanup(func() { _ = db.Close() })
	kind := document.Kind("games")
	kind.Erasable = true
	h.db = db
	h.games, err = savepoint.Register(db, kind)
	require.NoError(h.t, err)
	if h.moves > 0 {
		game, err := h.games.Load(ctx, "g")
		require.NoError(h.t, err)
		require.Equal(h.t, h.moves, game.Seq)
	}
}

// play makes some moves, and waits until they are in the backup.
func (h *host) play() {
	h.t.Helper()
	for range 5 {
		h.moves++
		_, err := h.games.Append(h.t.Context(), "g", document.Update{Set: map[string]any{"move": h.moves}})
		require.NoError(h.t, err)
	}
	require.EventuallyWithT(h.t, func(t *assert.CollectT) {
		c := h.db.Stats().Continuous
		assert.True(t, c.Waiting == 0 && !c.Incomplete && c.Lease == h.lease, "%+v", c)
	}, time.Minute, 10*time.Millisecond)
}

// leave shuts the server down as for a handover, and calls released when the file is free.
func (h *host) leave(released func()) error {
	return h.db.Shutdown(succession.WithLeaving(context.Background(),
		succession.Leaving{LastCall: func() error { return nil }, Released: released}))
}

// deploy hands the file and the lease over to a new server.
func (h *host) deploy() {
	h.t.Helper()
	released, finished := make(chan struct{}), make(chan struct{})
	var err error
	go func() {
		defer close(finished)
		err = h.leave(func() { close(released) })
	}()
	<-released
	h.start(succession.WithArriving(h.t.Context(), finished))
	<-finished
	require.NoError(h.t, err)
}
