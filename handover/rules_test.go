//go:build unix

package handover_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
)

// newRule is a release whose Apply gives the stored moves another result.
func newRule(k *savepoint.Kind[game]) {
	k.Version, k.Events["move"] = savepoint.V(1, 1, 0), loudMove{}
	k.ReplaysFrom = k.Version
}

type loudMove move

func (m loudMove) Apply(g *game, meta savepoint.Meta) error { return move{m.ID + "!"}.Apply(g, meta) }

func TestRules_TheGamesKeepTheirStates(t *testing.T) {
	h := newHost(t)
	old := h.run(release{Name: "old"})
	h.move(old)
	next := h.run(release{Name: "new", kind: newRule}).awaitStep("serving")
	require.NoError(t, old.wait())
	h.finish(next)
}

func TestRules_UnstoredStatesCancelTheHandover(t *testing.T) {
	for step, reopens := range map[string]bool{"asked": false, "prepared": true} {
		t.Run(step, func(t *testing.T) {
			var failing atomic.Bool // An impossible time fails every snapshot, as a full disk does.
			now := func() time.Time {
				if failing.Load() {
					return time.Unix(1<<60, 0)
				}
				return time.Now()
			}
			h := newHost(t)
			old := h.run(release{Name: "old", PauseAt: step, configure: func(o *handover.Options) { o.DB.Now = now }})
			h.move(old)
			next := h.run(release{Name: "new", kind: newRule})
			old.awaitStep(step)
			h.move(old)
			failing.Store(true)
			old.resume()
			await(t, "the handover ends", func() bool { return next.exited() || next.reached("serving") })
			require.True(t, next.exited(), "the new release has taken over")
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
