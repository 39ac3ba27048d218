package cli_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

type (
	stage      struct{ Name string }
	stageBegun stage
)

func (e stageBegun) Apply(s *stage, _ savepoint.Meta) error {
	s.Name = e.Name
	return nil
}

// stagesFile returns a kind, and a file in which its only machine is in the phase "playing".
func stagesFile(t *testing.T) (savepoint.Kind[stage], string) {
	t.Helper()
	k := savepoint.Kind[stage]{
		Name:   "match",
		Events: savepoint.Events[stage]{"begun": stageBegun{}},
		New:    func() stage { return stage{"lobby"} },
		Phase:  func(s *stage) string { return s.Name },
		Legal:  map[string][]string{"lobby": {"playing"}, "playing": {"done"}},
	}
	path := filepath.Join(t.TempDir(), "games.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	_, err = s.Append(t.Context(), "m1", stageBegun{"playing"})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	return k, path
}

func TestLs_ExplainsAPhaseWithoutMachines(t *testing.T) {
	declared, path := stagesFile(t)
	undeclared, unlistedStart := declared, declared
	undeclared.Legal = nil
	unlistedStart.Legal = map[string][]string{"playing": {"done"}}
	const empty = `; the machines are in "playing" (1)`
	for name, c := range map[string]struct {
		kind   savepoint.Kind[stage]
		args   string
		status int
		stderr string
	}{
		"in use":         {declared, "match -phase playing", 0, ""},
		"other filter":   {declared, "match -phase playing -prefix x", 0, ""},
		"empty lobby":    {declared, "match -phase lobby", 0, `no machine of kind "match" is in phase "lobby"` + empty},
		"only a target":  {declared, "match -phase done -csv", 0, empty},
		"only the start": {unlistedStart, "match -phase lobby", 0, empty},
		"without Legal":  {undeclared, "match -phase over -json", 0, empty},
		"without a kind": {declared, "-phase over", 0, `no machine is in phase "over"` + empty},
		"typing error":   {declared, "match -phase over -csv", 2, `kind "match" has no phase "over"; its phases are "done", "lobby", "playing"`},
	} {
		t.Run(name, func(t *testing.T) {
			var out, errs strings.Builder
			args := append([]string{"ls", path}, strings.Fields(c.args)...)
			assert.Equal(t, c.status, cli.Run(t.Context(), args, strings.NewReader(""), &out, &errs, cli.Kind(c.kind)))
			assert.Contains(t, errs.String(), c.stderr)
			assert.Equal(t, c.stderr == "", errs.Len() == 0)
			assert.Equal(t, c.status != 0, out.Len() == 0)
		})
	}
}
