package cli_test

import (
	"io"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/cli"
)

func TestRun_DoesNotModifyArgs(t *testing.T) {
	args := []string{"--version"}
	assert.Zero(t, cli.Run(t.Context(), args, nil, io.Discard, io.Discard))
	assert.Equal(t, []string{"--version"}, args)
}
