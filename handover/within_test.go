//go:build unix

package handover_test

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
)

// ticker answers each tick before it is stored, with a delay that outlasts the test.
type ticker struct {
	mu   sync.Mutex
	acks []*savepoint.Ack
}

func (k *ticker) routes(mux *http.ServeMux, games *savepoint.Store[game]) {
	mux.HandleFunc("POST /tick/{id}", func(w http.ResponseWriter, r *http.Request) {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.acks = append(k.acks, games.GoUpdate(context.Background(), "g", func(m *savepoint.Machine[game]) error {
			fmt.Fprint(w, m.State().Moves)
			return m.Append(move{r.PathValue("id")})
		}, savepoint.Within(time.Minute)))
	})
}

// results returns the errors of the Acks that have resolved.
func (k *ticker) results() (errs []error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, ack := range k.acks {
		select {
		case <-ack.Done():
			errs = append(errs, ack.Err())
		default:
		}
	}
	return errs
}

// Ticks are waiting when a handover begins, and others arrive after the successor has got its
// extract. The successor continues from all of them, and the backup contains them.
func TestWithin_Handover(t *testing.T) {
	h, dir, ticks := newHost(t), t.TempDir(), &ticker{}
	r := release{Name: "old", Backup: backup.Options{URL: "file://" + dir}, routes: ticks.routes}
	old := h.run(r)
	began := time.Now()
	assert.Equal(t, "[]", h.post("/tick/a"))
	assert.Equal(t, "[a]", h.post("/tick/b"))

	r.Name, r.PauseAt = "new", "has extract"
	next := h.run(r).awaitStep("has extract")
	assert.Equal(t, "[a b]", h.post("/tick/c"))
	assert.Equal(t, "[a b c]", h.post("/tick/d"))
	require.Less(t, len(ticks.results()), 3, "the latest ticks are waiting")
	next.resume()
	require.NoError(t, old.wait())
	assert.Equal(t, make([]error, 4), ticks.results())
	assert.Less(t, time.Since(began), time.Minute, "the handover waits for the delay")

	assert.Equal(t, "[a b c d]", h.post("/tick/e"))
	h.move(next)
	assert.Equal(t, 6, h.moves.acks[0].seq)
	h.finish(next)
	h.checkBackup(dir)
}

// A handover that fails after the old server has released the file loses no tick either.
func TestWithin_FailedHandover(t *testing.T) {
	h, ticks := newHost(t), &ticker{}
	old := h.run(release{Name: "old", routes: ticks.routes})
	h.post("/visit")
	broken := h.run(release{Name: "broken", Fault: panicInStart, PauseAt: "has extract"}).awaitStep("has extract")
	assert.Equal(t, "[]", h.post("/tick/a"))
	require.Empty(t, ticks.results(), "the tick is waiting")
	broken.resume()
	require.Error(t, broken.wait())

	assert.Equal(t, "[a]", h.post("/tick/b"))
	old.stop()
	assert.Equal(t, make([]error, 2), ticks.results())
}
