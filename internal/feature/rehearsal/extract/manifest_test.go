package extract_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/extract"
)

func TestReadManifest_UnknownFieldIsNotCorruption(t *testing.T) {
	e := memory.New()
	require.NoError(t, e.SetNote(t.Context(), "extract", []byte("\x81\xa5Later\x01")))
	_, err := extract.ReadManifest(t.Context(), e)
	assert.ErrorContains(t, err, "Later")
	assert.NotErrorIs(t, err, engine.ErrCorrupt)
}
