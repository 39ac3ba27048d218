//go:build slow

package cli_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

// TestImport_UncheckedParts imports two parts of a log into a kind that keeps no records. A valid
// second part must be stored. If it could also be a repetition, there must be a warning.
func TestImport_UncheckedParts(t *testing.T) {
	t.Parallel()
	const (
		seq    = `"seq":"{seq}",`
		timed  = `"time":"2020-01-0{day}","time_tolerance":"99h",`
		warned = "stored twice"
	)
	for name, c := range map[string]struct {
		mapping, first, second string // each line is seq,day,points
		fails                  bool
		points                 int
		message                string
	}{
		"latest time":            {timed, "1,1,1 2,2,2", "3,2,4 4,2,8", false, 15, warned},
		"one day, then the next": {timed, "1,1,1 2,1,2", "3,1,4 4,2,8", false, 15, warned},
		"overlap":                {seq, "1,1,1 2,1,2", "2,1,2 3,1,4", false, 7, warned},
		"overlap on one day":     {seq + timed, "1,1,1 2,1,2", "2,1,2 3,1,4", false, 7, warned},
		"back to the first time": {seq + timed, "1,1,1 2,2,2", "3,1,4", false, 7, warned},
		"on to the first time":   {timed, "1,2,1 2,1,2", "3,2,4", false, 7, warned},
		"later line fails":       {seq, "1,1,1 2,1,2", "3,1,4 4,1,x", true, 7, warned},
		"unknown place":          {timed, "1,1,1 2,2,2 3,3,4", "2,2,2 3,3,4 4,3,8 5,4,16", true, 7, "not stored"},
		"later time":             {timed, "1,1,1 2,2,2", "3,3,4", false, 7, "1 record"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path, mapping := filepath.Join(dir, "a.db"), filepath.Join(dir, "map.json")
			require.NoError(t, os.WriteFile(mapping, fmt.Appendf(nil,
				`{"kind":%q,"id":"ann",%s"events":[{"event":"won","data":{"Points":"{points}"}}]}`, scores.Name, c.mapping), 0o600))
			command := func(lines string, args ...string) (int, string) {
				var out strings.Builder
				pipe := bytes.NewBufferString("seq,day,points\n" + strings.ReplaceAll(lines, " ", "\n") + "\n")
				code := cli.Run(t.Context(), args, pipe, &out, &out, cli.Kind(scores), cli.Options(&savepoint.Options{Journal: -1, Strategy: savepoint.SnapshotOnly}))
				return code, out.String()
			}
			code, out := command(c.first, "import", path, "-map", mapping)
			require.Zero(t, code, out)
			code, out = command(c.second, "import", path, "-map", mapping)
			require.Equal(t, c.fails, code != 0, out)
			assert.Contains(t, out, c.message)
			assert.Equal(t, c.message == warned, strings.Contains(out, warned), out)
			_, out = command("", "show", path, "ann", "-json")
			assert.Contains(t, out, fmt.Sprintf(`"state":{"Points":%d}`, c.points))
		})
	}
}
