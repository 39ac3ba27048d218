package librarytest

import (
	"testing"

	"github.com/google/btree"
	"github.com/notnil/chess"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// League is registered, so every field of type any in every kind could hold one.
type League struct {
	Final   *chess.Game
	ranking *btree.BTreeG[int]
}

func init() { savepoint.RegisterType("league", &League{}) }

func TestAny_DoubtsWaitForTheValue(t *testing.T) {
	db := open(t, savepoint.Memory)
	rooms, err := keep.Register(db, keep.Kind[Room[any]]{Name: "room", Packages: []string{btreeLibrary.module}})
	require.NoError(t, err)
	var held any = &Player{}
	_, err = rooms.Save(t.Context(), "a", &Room[any]{rules: &held})
	require.NoError(t, err)
	require.Empty(t, db.Health().Reasons)

	held = &League{ranking: btree.NewOrderedG[int](2)}
	_, err = rooms.Save(t.Context(), "b", &Room[any]{rules: &held})
	require.ErrorContains(t, err, "would not come back intact: League.Final")
}
