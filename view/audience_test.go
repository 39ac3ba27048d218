package view_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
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
					assert.Contains(t, m.Source, "overwrite, audience_test.go:")
					assert.Equal(t, report.Mutations{Count: 40, Kind: "game", ID: "g", Function: "the see function of a view", Source: m.Source, Field: "Hands"}, m)
					assert.Equal(t, 1, strings.Count(log.String(), "changes Hands of a game"), log)
					assert.Regexp(t, "the see function of a view .* Hands", fmt.Sprint(games.DB().Health()))
					stored, err := games.Load(t.Context(), "g")
					require.NoError(t, err)
					assert.Equal(t, []int{1}, stored.Value.Hands["ann"])
				})
			})
		}
	}
}

// crowd starts viewers "0", "1" and so on, who each call got some time after they receive a view.
func crowd[V any](t *testing.T, v *view.View[game, V], viewers int, got func(viewer int, seen V)) {
	for i := range viewers {
		go func() {
			for seen, err := range v.Watch(t.Context(), "g", fmt.Sprint(i)) {
				if err == nil {
					time.Sleep(time.Second)
					got(i, seen.Value)
				}
			}
		}()
	}
	time.Sleep(time.Minute)
}

// pad makes the state so large that no more than eight viewers get a copy of their own.
func pad(t *testing.T, games *savepoint.Store[game]) { draw(t, games, strings.Repeat("x", 10_000), 0) }

// A see function starts to write into the state late in a game, long after its first checks. No
// viewer gets another's data, at a table or in a crowd.
func TestSee_MutationReachesNoOtherViewer(t *testing.T) {
	for _, viewers := range []int{4, 40} {
		synctest.Test(t, func(t *testing.T) {
			games, _ := open(t, savepoint.Options{})
			pad(t, games)
			const late = 10
			calls := 0
			var mu sync.Mutex
			crowd(t, view.New(games, func(g *game, viewer string) []int {
				if len(g.Hands["ann"]) < late {
					return nil
				}
				// The check before a copy is shared calls the function for a single viewer, so the
				// write must be a change for every viewer. No card is as high as 100.
				fmt.Sscan(viewer, &g.Hands["ann"][0])
				g.Hands["ann"][0] += 100
				return g.Hands["ann"]
			}), viewers, func(viewer int, hand []int) {
				if hand != nil {
					assert.Equal(t, 100+viewer, hand[0])
					mu.Lock()
					defer mu.Unlock()
					calls++
				}
			})
			for card := range late {
				draw(t, games, "ann", card)
				time.Sleep(time.Minute)
			}
			synctest.Wait()
			assert.Equal(t, 2*viewers, calls)
		})
	}
}

// A crowd does not pay for one copy of a large state per viewer.
func TestSee_CrowdSharesOneCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		games, _ := open(t, savepoint.Options{})
		pad(t, games)
		var mu sync.Mutex
		copies := map[*game]bool{}
		crowd(t, view.New(games, func(g *game, _ string) *game { return g }), 200, func(_ int, g *game) {
			mu.Lock()
			defer mu.Unlock()
			if len(g.Hands["ann"]) == 2 {
				copies[g] = true
			}
		})
		draw(t, games, "ann", 2)
		time.Sleep(time.Minute)
		synctest.Wait()
		assert.Greater(t, len(copies), 8)
		assert.Less(t, len(copies), 50) // Nine, and one for each call that is sampled.
	})
}
