package invariant_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

type (
	kitty     struct{ Chips int }
	staked    struct{ Chips int }
	stakedTwo staked // with a changed rule
)

func (e staked) Apply(k *kitty, _ savepoint.Meta) error    { k.Chips += e.Chips; return nil }
func (e stakedTwo) Apply(k *kitty, _ savepoint.Meta) error { k.Chips -= 2 * e.Chips; return nil }

func TestCheck_ContinuesAfterAChangedRule(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	k := savepoint.Kind[kitty]{Name: "kitty", Events: savepoint.Events[kitty]{"staked": staked{}}, Unrecorded: true}
	db, s := openAt(t, path, k)
	play(t, s, "g", staked{1}, staked{1}, staked{1})
	require.NoError(t, db.Close())

	k.Version, k.Events = savepoint.V(1, 1, 0), savepoint.Events[kitty]{"staked": stakedTwo{}}
	k.ReplaysFrom = k.Version
	db, s = openAt(t, path, k)
	play(t, s, "g", stakedTwo{1}, stakedTwo{1})

	var refusals int
	var broken []uint64
	for v, err := range written("kitty", "`Chips` is at least 0").Check(t.Context(), db, all) {
		if err != nil {
			require.ErrorIs(t, err, savepoint.ErrNoPoint)
			refusals++
		} else {
			broken = append(broken, v.Seq)
		}
	}
	assert.Equal(t, 1, refusals)
	assert.Equal(t, []uint64{5}, broken)
}

func TestCheck_ContinuesAtARecordedState(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	k := savepoint.Kind[kitty]{Name: "kitty", Events: savepoint.Events[kitty]{"staked": staked{}}, Unrecorded: true}
	k.Snapshot.OnClose = savepoint.Off
	db, s := openAt(t, path, k)
	play(t, s, "g", staked{1}, staked{1})
	require.NoError(t, db.Close())

	k.Recorded, k.Unrecorded = true, false
	db, s = openAt(t, path, k)
	play(t, s, "g", staked{-3}, staked{3})
	require.NoError(t, db.Close())

	k.Version, k.Events = savepoint.V(1, 1, 0), savepoint.Events[kitty]{"staked": stakedTwo{}}
	k.ReplaysFrom = k.Version
	db, _ = openAt(t, path, k)
	var broken []uint64
	for v, err := range written("kitty", "`Chips` is at least 0").Check(t.Context(), db, all) {
		if err != nil {
			require.ErrorIs(t, err, savepoint.ErrNoPoint)
		} else {
			broken = append(broken, v.Seq)
		}
	}
	assert.Equal(t, []uint64{3}, broken)
}
