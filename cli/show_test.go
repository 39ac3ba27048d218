package cli_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

type talk struct{ Said []string }

type said struct{ Text string }

func (e said) Apply(t *talk, _ savepoint.Meta) error { t.Said = append(t.Said, e.Text); return nil }

// TestShow_Damaged checks that if the records after a stored state are corrupt, a binary without
// the types shows that state and reports what is missing.
func TestShow_Damaged(t *testing.T) {
	path := filepath.Join(t.TempDir(), "talks.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	talks, err := savepoint.Register(db, savepoint.Kind[talk]{Name: "talk", Events: savepoint.Events[talk]{"said": said{}}, Unrecorded: true})
	require.NoError(t, err)
	_, err = talks.Save(t.Context(), "a", talk{Said: []string{"stored"}})
	require.NoError(t, err)
	_, err = talks.Snapshot(t.Context(), "a")
	require.NoError(t, err)
	for _, text := range []string{"first", "second"} {
		_, err = talks.Append(t.Context(), "a", said{text})
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Contains(t, string(b), "second")
	require.NoError(t, os.WriteFile(path, bytes.ReplaceAll(b, []byte("second"), []byte("??????")), 0o600))

	code, out, errs := run(t, "show", path, "a", "-at", "2")
	assert.Equal(t, 3, code)
	assert.Contains(t, out, "talk/a after record 1")
	assert.Contains(t, out, `["stored"]`)
	assert.Contains(t, errs, "can show the state only as of record 1: records ")
	assert.Contains(t, errs, " are missing: ")
	assert.NotContains(t, errs, `\a`, "the engine's name of the machine")
}

type pair struct {
	//lint:ignore U1000 its tag says how the type is stored
	_msgpack struct{} `msgpack:",as_array"`
	A        int
	B        string
}

// TestShow_Forms checks that states of all forms are shown as they are stored, with and without the
// kind's type.
func TestShow_Forms(t *testing.T) {
	showsForm(t, talk{Said: []string{"one"}}, `{"Said":["one"]}`)
	showsForm(t, pair{A: 1, B: "b"}, `[1,"b"]`)
	showsForm(t, []string{"one"}, `["one"]`)
	showsForm(t, 7, `7`)
	showsForm(t, map[string]int{"a": 1}, `{"a":1}`)
	showsForm(t, map[string]int{"": 1}, `{"":1}`)
	showsForm(t, map[string]int{}, `{}`)
	showsForm(t, map[string]int(nil), `null`)
	showsForm(t, &talk{}, `{"Said":null}`)
	showsForm(t, (*talk)(nil), `null`)
}

func showsForm[S any](t *testing.T, state S, want string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "forms.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	k := savepoint.Kind[S]{Name: "form"}
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	_, err = s.Save(t.Context(), "a", state)
	require.NoError(t, err)
	require.NoError(t, db.Close())
	for _, types := range [][]cli.Option{nil, {cli.Kind(k)}} {
		var out, errs bytes.Buffer
		code := cli.Run(t.Context(), []string{"show", path, "a", "-json"}, nil, &out, &errs, types...)
		assert.Zero(t, code, errs.String())
		assert.Contains(t, out.String(), `"state":`+want+"}", "%T, with %d types", state, len(types))
	}
}
