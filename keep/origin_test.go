//go:build slow

package keep_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// A game that is migrated only in memory carries its origin, which is the game as it is stored.

func TestRebuild_AfterMigration_ChangesNothing(t *testing.T) {
	s := newClubServer(t).start(clubKind(1))
	s.save("g", newClub("ann"))
	s.start(clubKind(2)).play("g")
	rep, err := s.Machines().Rebuild(t.Context(), "g", savepoint.RebuildOptions{})
	require.NoError(t, err)
	assert.Empty(t, rep.Differences)
	assert.Zero(t, rep.Rebuilt)
}

// The rollback finds the game in version 2, which version 3 has migrated only in memory.
func TestRebuild_AfterRollbackOfAnOlderGame_ChangesNothing(t *testing.T) {
	s := newClubServer(t).start(clubKind(2))
	s.save("g", newClub("ann"))
	s.start(clubKind(3)).rollBack(savepoint.MigrateOptions{})
	before := s.load("g").Seq

	rep, err := s.Machines().Rebuild(t.Context(), "g", savepoint.RebuildOptions{})
	require.NoError(t, err)
	assert.Empty(t, rep.Differences)
	assert.Zero(t, rep.Rebuilt)
	assert.Equal(t, before, s.start(clubKind(1)).load("g").Seq)
}

func TestEvents_OlderStateHasNoOrigin(t *testing.T) {
	s := newClubServer(t).start(clubKind(1))
	s.save("g", newClub("ann"))
	var stored []byte
	for rec, err := range s.start(clubKind(2)).Machines().Events(t.Context(), "g", savepoint.EventRange{}) {
		require.NoError(t, err)
		stored, err = rec.Event.(*savepoint.Replaced[keep.Document]).State.MarshalMsgpack()
		require.NoError(t, err)
	}
	assert.Contains(t, string(stored), "ann")
	assert.NotContains(t, string(stored), "$before")
}

// The rollback finds the game in version 2, which version 3 has migrated only in memory.
func TestMachinesLoad_AfterRollback_DoesNotDependOnTheCache(t *testing.T) {
	s := newClubServer(t).start(clubKind(2))
	s.save("g", newClub("ann"))
	s.start(clubKind(3)).rollBack(savepoint.MigrateOptions{})
	document := func() string {
		return string(must(must(s.Machines().Load(t.Context(), "g")).Value.MarshalMsgpack()))
	}
	cached := document()
	s.start(clubKind(3))
	assert.Equal(t, document(), cached)
}

func TestMachinesSave_OlderGame_StoresNoOrigin(t *testing.T) {
	s := newClubServer(t).start(clubKind(1))
	s.save("g", newClub("ann"))
	machines := s.start(clubKind(2)).Machines()
	must(machines.Save(t.Context(), "copy", must(machines.Load(t.Context(), "g")).Value))
	s.stop()
	file := string(must(os.ReadFile(s.path)))
	assert.Contains(t, file, "$keep")
	assert.NotContains(t, file, "$before")
}
