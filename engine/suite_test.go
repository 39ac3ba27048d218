package engine_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/enginetest"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestExample_Conformance checks that the example engine satisfies the contract.
func TestExample_Conformance(t *testing.T) {
	open := func(t *testing.T, path string) engine.Engine {
		e, err := openLog(path)
		require.NoError(t, err)
		return e
	}
	enginetest.Run(t, enginetest.Config{
		Only: long.Pick([]string{"History", "Reopen"}, nil),
		Open: func(t *testing.T) engine.Engine { return open(t, filepath.Join(t.TempDir(), "steps.log")) },
		Reopen: func(t *testing.T, e engine.Engine) engine.Engine { // abandon e, as a process exit would
			return open(t, e.(*logEngine).file.Name())
		},
	})
}
