package cli_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// repairable opens an empty database with an admin socket.
func repairable(t *testing.T) (string, *savepoint.DB) {
	long.SkipOnWindows(t, "the admin socket")
	path := filepath.Join(t.TempDir(), "games.db")
	db, err := savepoint.Open(path, &savepoint.Options{Admin: true})
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return path, db
}

// repaired runs a command that must succeed, and returns all of its output.
func repaired(t *testing.T, args ...string) string {
	t.Helper()
	code, out, errs := run(t, args...)
	require.Zero(t, code, errs)
	return errs + out
}

// notRepaired runs a command that must fail with a message that contains want.
func notRepaired(t *testing.T, want string, args ...string) {
	t.Helper()
	code, _, errs := run(t, args...)
	assert.NotZero(t, code, args)
	assert.Contains(t, errs, want)
}

// setAndUndo runs set, calls check, and runs the command that set has printed to undo it.
func setAndUndo(t *testing.T, check func(), args ...string) {
	t.Helper()
	code, out, errs := run(t, append([]string{"set", "-yes", "-json"}, args...)...)
	require.Zero(t, code, errs)
	check()
	var result struct{ Undo []string }
	require.NoError(t, json.Unmarshal([]byte(out), &result))
	repaired(t, append(result.Undo, "-yes")...)
}

// A prompt calls a function when a command prints what it is about to do.
type prompt struct {
	text      bytes.Buffer
	meanwhile func()
}

func (p *prompt) Write(b []byte) (int, error) {
	if p.text.Len() == 0 {
		p.meanwhile()
	}
	return p.text.Write(b)
}

func runDuring(t *testing.T, meanwhile func(), args ...string) (int, string) {
	p := &prompt{meanwhile: meanwhile}
	return cli.Run(t.Context(), append(args, "-yes"), nil, io.Discard, p), p.text.String()
}

type (
	derby struct {
		Stage   string
		Ticks   int
		Players []jockey
		Scores  map[string]int
		Lanes   map[int]string
		Board   []byte
		Speed   float32
		Ends    time.Time
		Turn    time.Duration
		Bonus   int `msgpack:",omitempty"`
	}
	jockey struct {
		Name  string
		Score int8
	}
	derbyTick struct{}
)

func (derbyTick) Apply(d *derby, _ savepoint.Meta) error { d.Ticks++; return nil }

var derbies = savepoint.Kind[derby]{
	Name: "derby", Events: savepoint.Events[derby]{"tick": derbyTick{}}, Unrecorded: true,
	New:   func() derby { return derby{Stage: "on"} },
	Phase: func(d *derby) string { return d.Stage }, Legal: map[string][]string{"on": {"over"}, "over": {}},
	Validate: func(d *derby) error {
		if d.Ticks < 0 {
			return errors.New("negative ticks")
		}
		return nil
	},
}

func liveDerby(t *testing.T) (path string, s *savepoint.Store[derby], load func() savepoint.State[derby]) {
	path, db := repairable(t)
	s, err := savepoint.Register(db, derbies)
	require.NoError(t, err)
	_, err = s.Save(t.Context(), "g", derby{Stage: "on", Players: []jockey{{"ann", 1}, {"bob", 2}},
		Scores: map[string]int{"ann": 1, "a=b.c": 2}, Lanes: map[int]string{3: "x"}, Board: []byte{0, 1}})
	require.NoError(t, err)
	return path, s, func() savepoint.State[derby] {
		st, err := s.Load(t.Context(), "g")
		require.NoError(t, err)
		return st
	}
}
