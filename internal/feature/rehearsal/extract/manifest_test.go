package extract

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
)

func TestReadManifest_UnknownFieldIsNotCorruption(t *testing.T) {
	e := memory.New()
	require.NoError(t, e.SetNote(t.Context(), "extract", []byte("\x81\xa5Later\x01")))
	_, err := ReadManifest(t.Context(), e)
	assert.ErrorContains(t, err, "Later")
	assert.NotErrorIs(t, err, engine.ErrCorrupt)
}
