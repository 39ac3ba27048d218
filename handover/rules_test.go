//go:build unix

package handover_test

import (
	"errors"
	"fmt"
	"net/http"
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

// A brittle is a state that cannot be encoded while brittleFails is set, which fails its snapshot as
// a full disk would.
type brittle struct{}

var brittleFails atomic.Bool

func (brittle) MarshalText() ([]byte, error) {
	if brittleFails.Load() {
		return nil, errors.New("no snapshot today")
	}
	return nil, nil
}

func (*brittle) UnmarshalText([]byte) error { return nil }

type trophy struct {
	Cheers int
	Glass  brittle
}

type cheered struct{}

func (cheered) Apply(t *trophy, _ savepoint.Meta) error { t.Cheers++; return nil }

var trophyKind = savepoint.Kind[trophy]{Name: "trophy", Events: savepoint.Events[trophy]{"cheered": cheered{}},
	Phase: func(t *trophy) string { return fmt.Sprint(t.Cheers > 0) }, Final: []string{"true"}}

func TestRules_UnstoredStatesCancelTheHandover(t *testing.T) {
	for step, reopens := range map[string]bool{"asked": false, "prepared": true} {
		t.Run(step, func(t *testing.T) {
			h := newHost(t)
			old := h.run(release{Name: "old", PauseAt: step, routes: func(mux *http.ServeMux, games *savepoint.Store[game]) {
				trophies, err := savepoint.Register(games.DB(), trophyKind)
				assert.NoError(t, err)
				mux.HandleFunc("POST /cheer", func(_ http.ResponseWriter, r *http.Request) {
					_, err := trophies.Append(r.Context(), "cup", cheered{})
					assert.NoError(t, err)
				})
			}})
			h.move(old)
			h.post("/cheer")
			next := h.run(release{Name: "new", kind: newRule})
			old.awaitStep(step)
			h.post("/cheer")
			brittleFails.Store(true)
			defer brittleFails.Store(false)
			old.resume()
			await(t, "the handover ends", func() bool { return next.exited() || next.reached("serving") })
			require.True(t, next.exited(), "the new release has taken over")
			require.ErrorContains(t, next.wait(), "the new release changes a rule, but the running one cannot store the snapshots")
			brittleFails.Store(false)
			h.move(old)
			assert.Equal(t, reopens, old.reached("reopened"))

			next = h.run(release{Name: "new", kind: newRule}).awaitStep("serving")
			require.NoError(t, old.wait())
			h.finish(next)
		})
	}
}
