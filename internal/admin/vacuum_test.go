//go:build unix && !solaris && !aix && !android

package admin

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
)

func dialVacuum(t *testing.T, vacuum func(context.Context) (engine.VacuumReport, error)) *Client {
	path := filepath.Join(t.TempDir(), "g.db")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	s, err := Serve(path, Database{Engine: memory.New(), Vacuum: vacuum}, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, s.Close()) })
	c, err := Dial(t.Context(), path)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	return c
}

func TestVacuum_NeedsWriteAccess(t *testing.T) {
	c := dialVacuum(t, func(context.Context) (engine.VacuumReport, error) { return engine.VacuumReport{After: 7}, nil })
	readOnly, err := os.Open(c.file)
	require.NoError(t, err)
	defer readOnly.Close()
	for _, proof := range []*os.File{nil, readOnly} {
		_, err := c.call(t.Context(), &request{Call: "vacuum", proof: proof}, func(*frame) error { return nil })
		assert.ErrorIs(t, err, fs.ErrPermission)
	}
	report, err := c.Vacuum(t.Context(), 0)
	require.NoError(t, err)
	assert.EqualValues(t, 7, report.After)
}

func TestVacuum_OlderServer(t *testing.T) {
	_, err := dialVacuum(t, nil).Vacuum(t.Context(), 0)
	assert.ErrorIs(t, err, engine.ErrUnsupported)
	assert.ErrorContains(t, err, "stop it first")
}
