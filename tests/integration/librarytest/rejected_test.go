package librarytest

import (
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/emirpasic/gods/maps/treemap"
	"github.com/looplab/fsm"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/keep/keeptest"
)

// requireAdvice checks that a message names the field and the cause, and suggests a conversion.
// TestRestarts shows that the conversion works.
func requireAdvice(t *testing.T, message, cause string) {
	t.Helper()
	require.Contains(t, message, "Room.rules")
	require.Contains(t, message, cause)
	require.Regexp(t, `([:;]|, or) convert .* with keep.Convert|holds a .*, convert it`, message)
}

func requireRejected[L any](t *testing.T, kind keep.Kind[Room[L]], cause string) {
	t.Helper()
	_, err := keep.Register(open(t, savepoint.Memory), kind)
	require.ErrorAs(t, err, new(*savepoint.KindError))
	requireAdvice(t, err.Error(), cause)
}

// kind returns a kind without a conversion.
func (l library[L]) kind(packages ...string) keep.Kind[Room[L]] {
	return keep.Kind[Room[L]]{Name: "room", Packages: packages}
}

func attached[L any](kind keep.Kind[Room[L]]) keep.Kind[Room[L]] {
	kind.Attach = func(string, *Room[L]) {}
	return kind
}

func TestRejected(t *testing.T) {
	t.Run("btree", func(t *testing.T) { btreeLibrary.testRejected(t, "unexported fields", "copyOnWriteContext.less") })
	t.Run("treemap", func(t *testing.T) { treemapLibrary.testRejected(t, "unexported fields", "Tree.Comparator") })
	t.Run("fsm", func(t *testing.T) { fsmLibrary.testRejected(t, "unexported fields", "FSM.transitionerObj") })
	t.Run("chess", func(t *testing.T) { chessLibrary.testRejected(t, "its field notation", "") })
}

func (l library[L]) testRejected(t *testing.T, cause, causeWithPackages string) {
	requireRejected(t, l.kind(), cause)
	_, err := keep.Register(open(t, savepoint.Memory), l.kind())
	require.Regexp(t, `: list "`+regexp.QuoteMeta(l.module)+`[^"]*" in Kind.Packages .*, or convert `, err.Error())
	if causeWithPackages != "" {
		requireRejected(t, l.kind(l.module), causeWithPackages)
	} else {
		keeptest.Restarts(t, l.kind(l.module), l.newRoom, l.play)
	}

	// The other remedy omits the field.
	skipping := l.kind()
	skipping.Skip = []string{"Room.rules"}
	db := open(t, savepoint.Memory)
	_, err = keep.Register(db, skipping)
	require.NoError(t, err)
	require.Empty(t, db.Health().Reasons)

	// In an interface, the type shows only at the save.
	rooms, err := keep.Register(db, keep.Kind[Room[any]]{Name: "boxed"})
	require.NoError(t, err)
	var boxed any = l.create()
	_, err = rooms.Save(t.Context(), "a", &Room[any]{rules: &boxed})
	require.ErrorIs(t, err, savepoint.ErrBadEvent)
	requireAdvice(t, err.Error(), "not registered")
	require.Regexp(t, `RegisterType .*, and list "`+regexp.QuoteMeta(l.module)+`[^"]*" in Kind.Packages`, err.Error())
}

func TestRejected_DespiteAttach(t *testing.T) {
	requireRejected(t, attached(chessLibrary.kind()), "its field notation")
}

// Rebuilding a value in Attach works, and listing the functions in Skip tells Register so.
func TestRejected_UnlessRepairedInAttach(t *testing.T) {
	kind := fsmLibrary.kind(fsmLibrary.module)
	kind.Skip = []string{"FSM.transitionerObj"}
	requireRejected(t, kind, "FSM.callbacks")

	kind.Attach = func(_ string, r *Room[fsm.FSM]) {
		turn := newTurn()
		turn.SetState(r.rules.Current())
		if bidder, ok := r.rules.Metadata("bidder"); ok {
			turn.SetMetadata("bidder", bidder)
		}
		r.rules = turn
	}
	requireRejected(t, kind, "FSM.callbacks")

	kind.Skip = append(kind.Skip, "FSM.callbacks", "FSM.transition")
	keeptest.Restarts(t, kind, fsmLibrary.newRoom, fsmLibrary.play)
}

func TestRejected_StoredGames(t *testing.T) {
	type oldRanking ranking
	type oldMap treemap.Map
	type oldFSM fsm.FSM
	t.Run("btree", func(t *testing.T) {
		testStoredGames(t, btreeLibrary, "copyOnWriteContext.less", func(old *oldRanking) *ranking { return (*ranking)(old) })
	})
	t.Run("treemap", func(t *testing.T) {
		testStoredGames(t, treemapLibrary, "Tree.Comparator", func(old *oldMap) *treemap.Map { return (*treemap.Map)(old) })
	})
	t.Run("fsm", func(t *testing.T) {
		testStoredGames(t, fsmLibrary, "FSM.callbacks", func(old *oldFSM) *fsm.FSM { return (*fsm.FSM)(old) }, "FSM.transitionerObj", "oldFSM.transitionerObj")
	})
}

// testStoredGames stores a game through Packages, and then follows the error and docs/ADOPTING.md
// to a conversion. skip holds the entry of Kind.Skip that L needs, if any, and then that of Old.
func testStoredGames[L, Old any](t *testing.T, l library[L], cause string, cast func(*Old) *L, skip ...string) {
	path := filepath.Join(t.TempDir(), "games.db")
	kind := l.kind(l.module)
	kind.Skip = skip[:len(skip)/2]
	db, want := open(t, path), l.newRoom()
	for n := range moves / 2 {
		l.play(want, n)
	}
	_, err := keep.Register(db, kind)
	require.Error(t, err)
	skipping := kind
	for _, advice := range regexp.MustCompile(`list "([^"]+)" in Kind.Skip`).FindAllStringSubmatch(err.Error(), -1) {
		skipping.Skip = append(slices.Clip(skipping.Skip), advice[1])
	}
	rooms, err := keep.Register(db, skipping)
	require.NoError(t, err)
	_, err = rooms.Save(t.Context(), "a", want)
	require.NoError(t, err)
	require.NoError(t, db.Close())

	db = open(t, path)
	_, err = keep.Register(db, kind)
	require.ErrorContains(t, err, cause)
	require.NoError(t, db.Close())

	db = open(t, path)
	kind.Conversions, kind.Skip = []keep.Conversion{l.conversion}, nil
	_, err = keep.Register(db, kind)
	require.ErrorAs(t, err, new(*savepoint.KindError))
	require.ErrorContains(t, err, "When a library changes")
	require.NotContains(t, err.Error(), "Kind.Without")

	kind.Version, kind.Skip = savepoint.V(2, 0, 0), skip[len(skip)/2:]
	kind.Migrations = []keep.Migration{{From: savepoint.V(1, 0, 0), To: kind.Version, Up: func(old *Room[Old]) (*Room[L], error) {
		return &Room[L]{players: old.players, rules: cast(old.rules), seen: old.seen}, nil
	}}}
	rooms, err = keep.Register(db, kind)
	require.NoError(t, err)
	require.Empty(t, db.Health().Reasons)
	state, err := rooms.Load(t.Context(), "a")
	require.NoError(t, err)
	for n := moves / 2; n < moves; n++ {
		l.play(want, n)
		l.play(state.Value, n)
	}
	require.Equal(t, want.seen, state.Value.seen)
	require.Equal(t, want.players, state.Value.players)
}
