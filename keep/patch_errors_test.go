//go:build slow

package keep_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/cli"
)

// The error of a patch can reach the log and Health, and the key of a map is a value of the state.
func TestPatch_ErrorsShowNoKeys(t *testing.T) {
	path, _ := playedRoom(t)
	export := command(t, "export", path)
	for _, patch := range []string{
		`"from":{"192.0.2.7":{"part":1}}`,
		`"from":{"192.0.2.8":{"$map":{"$delete":true}}}`,
		`"players":{"192.0.2.7":1}`,
		`"players":{"$numbered":{"192":1}}`,
	} {
		lines := strings.Replace(export, `"players":{"$numbered":{"1":{"score":20}}}`, patch, 1)
		require.NotEqual(t, export, lines)
		var errs bytes.Buffer
		require.NotZero(t, cli.Run(t.Context(), []string{"import", tempFile(t)}, strings.NewReader(lines), &errs, &errs), patch)
		require.Regexp(t, `invalid patch at (from|players)\[\.\.\.\]: `, errs.String())
		require.NotContains(t, errs.String(), "192.0")
	}
}
