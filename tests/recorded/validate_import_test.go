//go:build slow

package recorded_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// TestStricterValidate_ImportOfAnUndo exports a game in which an undo has returned to a state that
// is no longer valid.
func TestStricterValidate_ImportOfAnUndo(t *testing.T) {
	s := newStudio(t).deploy(0).join()
	s.revertTo(savepoint.AtSeq(1))
	s.play(joined{guest}).roll(2).deploy(0, twoPlayers).requireReplay(1).stop()
	s.path = dbtest.Reimport(t, s.path, newRelease(0, twoPlayers).kind)
	s.deploy(0, twoPlayers).requireReplay(1)
}

func TestStricterValidate_ImportOfUnrecordedMoves(t *testing.T) {
	s := newStudio(t).deploy(0, unrecorded).join().roll(2).stop()
	s.path = dbtest.Reimport(t, s.path, newRelease(0, unrecorded, twoPlayers).kind)
	s.deploy(0, unrecorded, twoPlayers).requireReplay(1)
}

// TestStricterValidate_ImportOfAnInvalidBase imports a line that is not from an export, and so is
// not staged.
func TestStricterValidate_ImportOfAnInvalidBase(t *testing.T) {
	const line = `{"kind":"dice","id":"g","seq":5,"event":"_replaced","reason":"base","data":{"Seats":["a"]}}` + "\n"
	s := newStudio(t)
	var out strings.Builder
	kind := cli.Kind(newRelease(0, twoPlayers).kind)
	require.NotZero(t, cli.Run(t.Context(), []string{"import", s.path}, strings.NewReader(line), &out, &out, kind))
	_, err := s.deploy(0, twoPlayers).Load(t.Context(), "g")
	assert.ErrorIs(t, err, savepoint.ErrNotFound, "%s", &out)
}

func TestStricterValidate_ImportOfAnInvalidLatestState(t *testing.T) {
	s := newStudio(t).deploy(0, unrecorded).play(joined{host}).stop()
	var lines, out strings.Builder
	require.Zero(t, cli.Run(t.Context(), []string{"export", s.path}, nil, &lines, &out), "%s", &out)
	s = newStudio(t)
	kind := cli.Kind(newRelease(0, unrecorded, twoPlayers).kind)
	require.NotZero(t, cli.Run(t.Context(), []string{"import", s.path}, strings.NewReader(lines.String()), &out, &out, kind))
	assert.Contains(t, out.String(), errAlone.Error())
	_, err := s.deploy(0, unrecorded, twoPlayers).Load(t.Context(), "g")
	assert.ErrorIs(t, err, savepoint.ErrNotFound)
}
