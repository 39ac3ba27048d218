//go:build unix && !solaris && !aix && !android

package admin

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge/unexported"
	"github.com/liap-tui/savepoint/internal/service/repair"
)

type repairFunc func(context.Context) error

func (f repairFunc) Repair(ctx context.Context, _ repair.Request) (repair.Result, error) {
	return repair.Result{}, f(ctx)
}

func (repairFunc) NoticeCorrupt(context.Context, ...error) {}

func serveRepairs(t *testing.T, path string, fn repairFunc) (*Server, *Client) {
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	db := Database{Engine: memory.New()}
	unexported.Set[repair.Owner](&db, fn)
	s, err := Serve(path, db, slog.Default())
	require.NoError(t, err)
	t.Cleanup(func() { s.Close() })
	c, err := Dial(t.Context(), path)
	require.NoError(t, err)
	return s, c
}

func TestRepair_NeedsWriteAccess(t *testing.T) {
	path := filepath.Join(t.TempDir(), "g.db")
	var calls atomic.Int32
	_, c := serveRepairs(t, path, func(context.Context) error { calls.Add(1); return nil })
	readOnly, err := os.Open(path)
	require.NoError(t, err)
	defer readOnly.Close()
	other, err := os.Create(path + "2")
	require.NoError(t, err)
	defer other.Close()
	purge := repair.Request{Op: repair.Purge, DryRun: true} // A purge has no dry run.
	for _, proof := range []*os.File{nil, readOnly, other} {
		_, err := c.call(t.Context(), &request{Call: "repair", Repair: purge, proof: proof}, func(*frame) error { return nil })
		assert.ErrorIs(t, err, fs.ErrPermission)
	}
	_, err = unexported.Get(c.repairSlot).Repair(t.Context(), purge)
	require.NoError(t, err)
	assert.EqualValues(t, 1, calls.Load())
}

// A server that stops during a repair may have made it, so its successor must not get it again.
func TestRepair_IsNotRepeated(t *testing.T) {
	path := filepath.Join(t.TempDir(), "g.db")
	begun, result := make(chan struct{}), make(chan error)
	first, c := serveRepairs(t, path, func(ctx context.Context) error {
		close(begun)
		<-ctx.Done()
		return ctx.Err()
	})
	go func() {
		_, err := unexported.Get(c.repairSlot).Repair(t.Context(), repair.Request{Op: repair.Purge})
		result <- err
	}()
	<-begun
	serveRepairs(t, path, func(context.Context) error { return nil })
	first.cancel()
	assert.ErrorContains(t, <-result, "may have been made")
}

// A command of protocol 1 would answer a rejection with the advice to upgrade the server.
func TestRepair_LookupOfProtocol1(t *testing.T) {
	_, c := serveRepairs(t, filepath.Join(t.TempDir(), "g.db"), func(context.Context) error { return nil })
	v, err := c.call(t.Context(), &request{Call: "look up", Repair: repair.Request{Op: repair.Labeled}}, func(*frame) error { return nil })
	require.NoError(t, err)
	assert.IsType(t, repair.Result{}, v)
}
