//go:build slow

package recorded_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// notedAsRecorded reports whether the kind's note says that it has been recorded.
func notedAsRecorded(t *testing.T, db *savepoint.DB) bool {
	note, err := bridge.Of(db).Engine().Note(t.Context(), "kind/dice")
	require.NoError(t, err)
	return strings.Contains(string(note), "Recorded")
}

func TestNote_Recorded(t *testing.T) {
	s := newStudio(t)
	require.False(t, notedAsRecorded(t, s.deploy(0, unrecorded).join().roll(1).DB()))
	require.True(t, notedAsRecorded(t, s.deploy(0).roll(1).DB()))
	require.True(t, notedAsRecorded(t, s.deploy(0, unrecorded).roll(1).DB()), "the option is off again")
}

func TestNote_RecordedWithShared(t *testing.T) {
	o := savepoint.Options{Shared: true, Engine: memory.New().Share()}
	games := dbtest.OpenKind(t, "shared", o, newRelease(0).kind)
	require.True(t, notedAsRecorded(t, games.DB()))
}
