//go:build unix

package handover_test

import (
	"net/http"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
)

// The old process knows that no head is lost, so a new game does not wait until the new process has
// found that out again.
func TestServe_NewGameDoesNotWaitForAllHeads(t *testing.T) {
	open, proceed := boltbridge.OpenReleased, func() {}
	t.Cleanup(func() { boltbridge.OpenReleased = open })
	boltbridge.OpenReleased = func(path string, _ any) (e engine.Engine, err error) {
		e, proceed, err = boltbridge.OpenComparing(path)
		return e, err
	}
	h := newHost(t)
	started := make(chan *savepoint.Store[game], 1)
	h.run(release{Name: "old", routes: func(_ *http.ServeMux, games *savepoint.Store[game]) { started <- games }})
	games := <-started
	for _, id := range []string{"a", "b"} {
		_, err := games.Append(t.Context(), id, move{"first"})
		require.NoError(t, err)
	}

	// The new process creates a game as it starts, and only that lets the comparison go on.
	created := sync.OnceFunc(func() { proceed() })
	h.run(release{Name: "new", Fault: writeInStart, kind: func(k *savepoint.Kind[game]) {
		k.Labels = func(g *game) []string {
			if slices.Contains(g.Moves, "from start") {
				created()
			}
			return nil
		}
	}}).awaitStep("serving").stop()
}
