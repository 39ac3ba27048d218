//go:build slow

package view_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/view"
)

func overwrite(g *game, _ string) int {
	g.Hands["ann"][0] = 99
	return 0
}

func TestSee_MutationIsReported(t *testing.T) {
	for name, read := range map[string]func(*testing.T, *view.View[game, int]) error{
		"Load": func(t *testing.T, v *view.View[game, int]) error {
			_, err := v.Load(t.Context(), "g", "ann")
			return err
		},
		"At": func(t *testing.T, v *view.View[game, int]) error {
			_, err := v.At(t.Context(), "g", "ann", savepoint.AtSeq(1))
			return err
		},
		"Watch": func(t *testing.T, v *view.View[game, int]) (err error) {
			for _, err = range v.Watch(t.Context(), "g", "ann") {
				break
			}
			return err
		},
	} {
		for _, strategy := range strategies {
			t.Run(fmt.Sprint(name, "/", strategy), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					games, log := open(t, savepoint.Options{Strategy: strategy})
					good, bad := view.New(games, func(g *game, _ string) int { return len(g.Hands) }), view.New(games, overwrite)
					for range 40 { // These use up the initial checks of another view.
						require.NoError(t, read(t, good))
					}
					require.Zero(t, games.DB().Stats().Mutations)
					for range 40 {
						require.NoError(t, read(t, bad))
					}
					m := games.DB().Stats().Mutations
					assert.Contains(t, m.Source, "overwrite, see_test.go:")
					assert.Equal(t, report.Mutations{Count: 40, Kind: "game", ID: "g", Function: "the see function of a view", Source: m.Source, Field: "Hands"}, m)
					assert.Equal(t, 1, strings.Count(log.String(), " field=Hands "), log)
					assert.Regexp(t, "the see function of a view .* Hands", fmt.Sprint(games.DB().Health()))
					stored, err := games.Load(t.Context(), "g")
					require.NoError(t, err)
					assert.Equal(t, []int{1}, stored.Value.Hands["ann"])
				})
			})
		}
	}
}

// A board is a state of any size.
type board struct {
	Padding string
	Pile    []int
	Cells   []byte
	Marks   map[string]int
}

// piled puts a card on the pile, and removes the older half of a full pile.
type piled struct{ Card int }

func (e piled) Apply(b *board, _ savepoint.Meta) error {
	if b.Pile = append(b.Pile, e.Card); len(b.Pile) > 8 {
		b.Pile = b.Pile[4:]
	}
	return nil
}

func newBoard(t *testing.T, size int) *savepoint.Store[board] {
	games, _ := open(t, savepoint.Options{})
	boards, err := savepoint.Register(games.DB(), savepoint.Kind[board]{Name: "board", Events: savepoint.Events[board]{"piled": piled{}}, Unrecorded: true})
	require.NoError(t, err)
	_, err = boards.Save(t.Context(), "b", board{strings.Repeat("x", size), []int{0}, []byte{0}, map[string]int{"n": 0}})
	require.NoError(t, err)
	return boards
}

// Whatever a see function does to its state, each watcher gets what it would get alone. Pairs of
// watchers have the same viewer name, and each overwrites the values that it receives.
func TestSee_AffectsNoOtherWatcher(t *testing.T) {
	const moves, late = 40, 30 // The function behaves until its first checks are over.
	for name, misuse := range map[string]func(b *board, me int){
		"append": func(b *board, me int) {
			if spare := b.Pile[len(b.Pile):cap(b.Pile)]; len(spare) > 0 {
				assert.Zero(t, spare[0], "left by another call")
			}
			_ = append(b.Pile, me+1)
		},
		"reorder":   func(b *board, me int) { slices.Reverse(b.Pile[:1+me%2]) },
		"overwrite": func(b *board, me int) { b.Pile[0] += me; b.Cells[0] += byte(me); b.Marks["n"] += me },
	} {
		for _, c := range []struct{ size, watchers int }{{0, 4}, {5000, 4}, {3000, 30}, {100_000, 12}} {
			t.Run(fmt.Sprint(name, c), func(t *testing.T) {
				long.Sample(t, c.watchers == 4)
				synctest.Test(t, func(t *testing.T) {
					boards := newBoard(t, c.size)
					v := view.New(boards, func(b *board, viewer string) board {
						if b.Pile[len(b.Pile)-1] >= late {
							misuse(b, len(viewer))
						}
						return board{"", b.Pile, b.Cells, b.Marks}
					})
					var shown atomic.Int64
					for i := range c.watchers {
						go func() {
							viewer := strings.Repeat("v", i/2)
							for seen, err := range v.Watch(t.Context(), "b", viewer) {
								if err != nil {
									return
								}
								time.Sleep(time.Duration(1+i) * time.Microsecond) // All calls of see have returned.
								alone, err := v.At(t.Context(), "b", viewer, savepoint.AtSeq(seen.Seq))
								if !assert.NoError(t, err) || !assert.Equal(t, alone.Value, seen.Value) {
									return
								}
								seen.Value.Pile[0], seen.Value.Cells[0], seen.Value.Marks["n"] = -1, 255, -1
								shown.Add(1)
							}
						}()
					}
					for card := 1; card <= moves; card++ {
						time.Sleep(time.Millisecond)
						_, err := boards.Append(t.Context(), "b", piled{card})
						require.NoError(t, err)
					}
					time.Sleep(time.Millisecond)
					assert.EqualValues(t, (moves+1)*c.watchers, shown.Load())
				})
			})
		}
	}
}

// A see function may block. Its state stays as it was, neither the game nor the other viewers wait
// for it, and its watcher then skips to the latest state.
func TestSee_Slow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		games, _ := open(t, savepoint.Options{})
		v := view.New(games, func(g *game, viewer string) table {
			if viewer == "slow" {
				time.Sleep(time.Minute)
			}
			return see(g, viewer)
		})
		slow, fast := watch(t.Context(), v, "slow"), watch(t.Context(), v, "fast")
		for card := range 3 {
			synctest.Wait()
			draw(t, games, "ann", card)
		}
		fast.has(t, []int{1, 2, 3, 4}, nil)
		slow.has(t, nil, nil)
		time.Sleep(3 * time.Minute)
		slow.has(t, []int{1, 4}, nil)
	})
}
