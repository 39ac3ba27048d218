//go:build slow

package rollback_test

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keep"
)

// The players of a duel have equal stored fields, so only their IDs tell them apart.
type duel struct {
	black, white *player
	round        int
	watchers     []string `keep:"-"`
}

func newDuel() *duel {
	return &duel{black: &player{conn: make(chan string)}, white: &player{conn: make(chan string)}}
}

func (d *duel) swap() { d.black, d.white = d.white, d.black }

// openDuels returns a store whose migrations create new players. Call it in a synctest bubble.
func openDuels(t *testing.T, o sp.Options) *keep.Store[duel] {
	o.Logger = slog.New(slog.DiscardHandler)
	db := must(sp.Open(sp.Memory, &o))
	t.Cleanup(func() { db.Close() })
	convert := func(d *duel) (*duel, error) {
		return &duel{black: &player{}, white: &player{}, round: d.round}, nil
	}
	return must(keep.Register(db, keep.Kind[duel]{
		Name: "duel", Version: v2, Migrations: []keep.Migration{{From: v1, To: v2, Up: convert, Down: convert}},
		Labels: func(d *duel) []string { return d.watchers },
	}))
}

// A move may change only which player sits where, or only the labels.
func TestKeep_SaveOfAnEqualGame(t *testing.T) {
	for _, after := range []string{"Save", "At", "failed Go", "canceled rollback"} {
		for name, move := range map[string]func(*duel){
			"swap":  (*duel).swap,
			"label": func(d *duel) { d.watchers = []string{"ann"} },
		} {
			t.Run(after+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx, disk, game := t.Context(), faulty.New(), newDuel()
					duels := openDuels(t, sp.Options{Engine: disk})
					must(duels.Save(ctx, "d", game))
					switch after {
					case "At":
						game = must(duels.At(ctx, "d", sp.Latest())).Value
					case "failed Go":
						heal := disk.Inject(faulty.SlowCommits(time.Second))
						game.round = 1
						first := duels.Go(ctx, "d", game)
						synctest.Wait()
						heal()
						heal = disk.Inject(faulty.RejectAllSteps(faulty.ErrDisk))
						game.round = 2
						require.Error(t, duels.Go(ctx, "d", game).Err())
						require.NoError(t, first.Err())
						heal()
						game.round = 1
					case "canceled rollback":
						must(duels.Machines().Migrate(ctx, back))
						must(duels.Machines().Migrate(ctx, sp.MigrateOptions{}))
					}
					before := must(duels.Load(ctx, "d")).Seq
					move(game)
					assert.Equal(t, before+1, must(duels.Save(ctx, "d", game)).Seq)
				})
			})
		}
	}
}

// Without a rollback, other IDs in the stored game mean that someone has moved the players.
func TestKeep_ReloadFollowsThePlayers(t *testing.T) {
	for _, strategy := range []sp.Strategy{sp.Hybrid, sp.SnapshotOnly} {
		for _, pause := range []time.Duration{0, time.Second} {
			for _, change := range []string{"swap", "undo", "new game"} {
				if strategy == sp.SnapshotOnly && (change == "undo" || pause == 0) { // Only the clock tells.
					continue
				}
				t.Run(strategy.String()+"/"+pause.String()+"/"+change, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						ctx, duels, game := t.Context(), openDuels(t, sp.Options{Strategy: strategy}), newDuel()
						must(duels.Save(ctx, "d", game))
						game.swap()
						must(duels.Save(ctx, "d", game))
						time.Sleep(pause)
						want, other := game.white.conn, must(duels.Load(ctx, "d")).Value
						switch change {
						case "swap":
							other.swap()
							must(duels.Save(ctx, "d", other))
						case "undo":
							must(duels.Revert(ctx, "d", other, sp.BeforeLast()))
						case "new game":
							must(duels.Machines().Delete(ctx, "d"))
							must(duels.Save(ctx, "d", newDuel()))
							want = nil
						}
						must(duels.Reload(ctx, "d", game))
						assert.Equal(t, want, game.black.conn)
					})
				})
			}
		}
	}
}

// Under SnapshotOnly, a save at the same time as the previous one looks like a conversion.
func TestKeep_ReloadAfterASimultaneousSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, duels, game := t.Context(), openDuels(t, sp.Options{Strategy: sp.SnapshotOnly}), newDuel()
		must(duels.Save(ctx, "d", game))
		other := must(duels.Load(ctx, "d")).Value
		must(duels.Machines().Migrate(ctx, back))
		other.round = 7
		must(duels.Save(ctx, "d", other))
		must(duels.Reload(ctx, "d", game))
		assert.Equal(t, 7, game.round)
	})
}

// Reload does not wait for the writes of other games.
func TestKeep_ReloadWithAFullQueue(t *testing.T) {
	for _, after := range []string{"redaction", "rollback"} {
		for _, queued := range []int{1, 8} {
			t.Run(fmt.Sprint(after, "/", queued), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx, disk, game := t.Context(), faulty.New(), newDuel()
					duels, black := openDuels(t, sp.Options{Engine: disk, Queue: 4}), game.black
					black.ready = true // Down drops it.
					must(duels.Save(ctx, "d", game))
					if after == "rollback" {
						must(duels.Machines().Migrate(ctx, back))
					} else {
						require.NoError(t, duels.Redact(ctx, "d", func(d *duel, _ *sp.Meta) error {
							d.black.ready = false
							return nil
						}))
					}
					gate, done := make(chan struct{}), make(chan error, 1)
					defer close(gate)
					disk.Inject(faulty.Gate(gate))
					for i := range queued {
						duels.Go(ctx, fmt.Sprint(i), newDuel(), sp.NoWait())
					}
					go func() {
						_, err := duels.Reload(ctx, "d", game)
						done <- err
					}()
					synctest.Wait()
					require.Len(t, done, 1)
					require.NoError(t, <-done)
					assert.Same(t, black, game.black)
					assert.Equal(t, after == "rollback", black.ready)
				})
			})
		}
	}
}
