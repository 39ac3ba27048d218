//go:build unix

package handover_test

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// newRule is a release whose Apply gives the stored moves another result.
func newRule(k *savepoint.Kind[game]) {
	k.Version, k.Events["move"] = savepoint.V(1, 1, 0), loudMove{}
}

type loudMove move

func (m loudMove) Apply(g *game, meta savepoint.Meta) error { return move{m.ID + "!"}.Apply(g, meta) }

func TestRules_TheGamesKeepTheirStates(t *testing.T) {
	h := newHost(t)
	old := h.run(release{Name: "old"})
	h.move(old)
	next := h.run(release{Name: "new", kind: newRule}).awaitStep("serving")
	require.NoError(t, old.wait())
	assert.Contains(t, next.output(), "this release changes a rule")
	h.finish(next)
}

func TestRules_UnstoredStatesCancelTheHandover(t *testing.T) {
	for step, reopens := range map[string]bool{"asked": false, "prepared": true} {
		t.Run(step, func(t *testing.T) {
			var failing atomic.Bool // No write can be completed, as on a full disk.
			labels := func(k *savepoint.Kind[game]) {
				k.Labels = func(*game) []string {
					if failing.Load() {
						panic("no labels")
					}
					return nil
				}
			}
			h := newHost(t)
			old := h.run(release{Name: "old", PauseAt: step, kind: labels})
			h.move(old)
			next := h.run(release{Name: "new", kind: newRule})
			old.awaitStep(step)
			h.move(old)
			failing.Store(true)
			old.resume()
			require.ErrorContains(t, next.wait(), "the new release changes a rule, but the running one cannot store the snapshots")
			failing.Store(false)
			h.move(old)
			assert.Equal(t, reopens, old.reached("reopened"))

			next = h.run(release{Name: "new", kind: newRule}).awaitStep("serving")
			require.NoError(t, old.wait())
			h.finish(next)
		})
	}
}
