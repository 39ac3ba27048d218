package main

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/cli"
)

// TestOpen_Refused checks that the command names the location that it cannot open, and exits with
// status 3.
func TestOpen_Refused(t *testing.T) {
	for place, says := range map[string]string{"mysql://db": "mysql", "postgres://127.0.0.1:1/games": "127.0.0.1"} {
		var out, errs bytes.Buffer
		file := t.TempDir() + "/new.db"
		assert.Equal(t, 3, cli.Run(t.Context(), []string{place, file}, nil, &out, &errs, cli.Copies("", open)), place)
		assert.Contains(t, errs.String(), says)
		assert.NoFileExists(t, file)
	}
}
