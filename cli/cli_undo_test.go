//go:build slow

package cli_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/test/long"
)

func TestSet_ThePrintedUndoSurvivesAShell(t *testing.T) {
	for _, shell := range []string{"bash", "zsh", "dash"} {
		t.Run(shell, func(t *testing.T) {
			long.Sample(t, shell == "bash")
			if _, err := exec.LookPath(shell); err != nil {
				t.Skip(err)
			}
			path, db := repairable(t)
			s, err := savepoint.Register(db, document.Kind("doc"))
			require.NoError(t, err)
			for _, c := range []struct{ id, key, value string }{
				{"\u05d7\u05d3\u05e8 7\u200f", "k", "v"},
				{"=ls", "it's $HOME!", "`a` \\ \"b\" *"},
				{"key", "a\u202e1'!\\\tb\xff", "v"},
				{"value", "k", "\u200d7\u00a0\n\x00\x1b'\\!\ufe0f"},
				{"bytes", "k", "\xff\xfe"},
			} {
				want := savepoint.Doc{c.key: c.value}
				_, err := s.Save(t.Context(), c.id, want)
				require.NoError(t, err)
				how, line, _ := strings.Cut(repaired(t, "set", path, c.id, c.key+"=new", "-yes"), "\n  savepoint ")
				assert.Equal(t, strings.Contains(line, "$'"), strings.HasSuffix(how, "in bash or zsh:"))
				assert.NotRegexp(t, `[^\p{L} -~]`, strings.TrimSpace(line))

				sh := exec.Command(shell, "-c", `printf '%s\0' -yes `+line)
				sh.Env = []string{"LC_ALL=C"}
				words, err := sh.Output()
				require.NoError(t, err)
				args := strings.Split(strings.TrimSuffix(string(words), "\x00"), "\x00")
				if code, _, errs := run(t, append(args[1:], args[0])...); code != 0 {
					assert.True(t, shell == "dash" && strings.Contains(line, "$'"), errs)
					want[c.key] = "new"
				}
				st, err := s.Load(t.Context(), c.id)
				require.NoError(t, err)
				assert.Equal(t, want, st.Value)
			}
		})
	}
}
