//go:build slow

package operations_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
)

type lobbies = *savepoint.Store[lobby.State]

// seated is like lobby.Entered, but counts its applications in seatings.
type seated lobby.Entered

var seatings atomic.Int64

func (e seated) Apply(l *lobby.State, m savepoint.Meta) error {
	seatings.Add(1)
	return lobby.Entered(e).Apply(l, m)
}

// A warmHandover describes a handover of the games a, b and c, in each of which Ann is seated.
type warmHandover struct {
	strategy savepoint.Strategy
	playing  func(lobbies) // runs in the old process after the new one has warmed up
	between  func(lobbies) // runs in a third process that gets the file before the new one
	check    func(lobbies) // runs in the new process
}

func (h warmHandover) run(t *testing.T, ctx context.Context) {
	k := lobby.Kind(h.strategy)
	k.Events["seated"] = seated{}
	register := func(db *savepoint.DB) lobbies { return dbtest.Succeeds[lobbies](t)(savepoint.Register(db, k)) }
	now := time.Now() // Games with the same ID differ only in their digests.
	o := savepoint.Options{Now: func() time.Time { return now }}

	path := dbtest.NewPath(t)
	old := dbtest.Open(t, path, &o)
	s := register(old)
	for _, id := range []string{"a", "b", "c"} {
		dbtest.Must(t)(s.Append(ctx, id, seated{"ann"}, savepoint.Key("first")))
	}
	require.Len(t, gamesOf(t, s, "ann"), 3)

	warm := warmUp(t, ctx, old, o, func(db *savepoint.DB) { register(db) })
	if h.playing != nil {
		h.playing(s)
	}
	leave(t, ctx, old)
	if h.between != nil {
		dbtest.WithKind(t, path, o, k, h.between)
	}

	db, err := savepoint.OpenContext(warm, path, &o)
	require.NoError(t, err)
	defer db.Close()
	seatings.Store(0)
	h.check(register(db))
	require.NoError(t, db.Close())
}

// warmUp does what a new process does while old is serving. It returns the context for its Open.
// It omits the rehearsal, which cannot compare every move, so no result may depend on it.
func warmUp(t *testing.T, ctx context.Context, old *savepoint.DB, o savepoint.Options, register func(*savepoint.DB)) context.Context {
	extract := dbtest.NewPath(t)
	require.NoError(t, bridge.Of(old).Extract(ctx, extract))
	o.ReadOnly = true
	db := dbtest.Open(t, extract, &o)
	defer db.Close()
	register(db)
	return succession.WithWarmStart(ctx, bridge.Of(db).WarmUp(ctx, true))
}

func leave(t *testing.T, ctx context.Context, old *savepoint.DB) {
	require.NoError(t, old.Shutdown(succession.WithLeaving(ctx, succession.Leaving{})))
}

func gamesOf(t *testing.T, s lobbies, player string) []string {
	return dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "player:" + player})
}

func TestWarmStart_AppliesOnlyWhatHasChanged(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		warmHandover{
			strategy: savepoint.EventSourced,
			playing:  func(s lobbies) { dbtest.AppendAll(t, s, "b", seated{"bob"}) },
			check: func(s lobbies) {
				assert.Equal(t, []string{"ann"}, dbtest.Load(t, s, "a").Value.Players)
				assert.Equal(t, []string{"ann", "bob"}, dbtest.Load(t, s, "b").Value.Players)
				assert.EqualValues(t, 1, seatings.Load())
			},
		}.run(t, ctx)
	})
}

func TestWarmStart_SeesEveryChange(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.SnapshotOnly, savepoint.Versioned} {
		dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
			change := func(s lobbies) {
				require.NoError(t, s.Purge(ctx, "c"))
				for _, id := range []string{"b", "c", "d"} {
					dbtest.AppendAll(t, s, id, seated{"bob"})
				}
				dbtest.AppendAll(t, s, "c", lobby.Begun{})
			}
			check := func(s lobbies) {
				assert.Equal(t, []string{"a", "b"}, gamesOf(t, s, "ann"))
				assert.Equal(t, []string{"b", "c", "d"}, gamesOf(t, s, "bob"))
				for _, id := range []string{"a", "b"} { // These are repeats.
					dbtest.Must(t)(s.Append(ctx, id, seated{"ann"}, savepoint.Key("first")))
				}
				time.Sleep(time.Minute) // The remaining prepared states move to the cache.
				for id, want := range map[string][]string{"a": {"ann"}, "b": {"ann", "bob"}, "c": {"bob"}} {
					assert.Equal(t, want, dbtest.Load(t, s, id).Value.Players, "%v, game %s", strategy, id)
					dbtest.AppendAll(t, s, id, seated{"cat"})
					dbtest.Verified(t, s, id)
				}
				assert.Equal(t, []string{"a", "b", "c"}, gamesOf(t, s, "cat"))
			}
			warmHandover{strategy: strategy, playing: change, check: check}.run(t, ctx)
			warmHandover{strategy: strategy, between: change, check: check}.run(t, ctx)
		})
	}
}

func TestWarmStart_OneMoveByAThirdProcess(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		var labeled []string
		warmHandover{
			strategy: savepoint.Hybrid,
			between:  func(s lobbies) { dbtest.AppendAll(t, s, "b", seated{"bob"}) },
			check:    func(s lobbies) { labeled = gamesOf(t, s, "bob") },
		}.run(t, ctx)
		assert.Equal(t, []string{"b"}, labeled)
	})
}
