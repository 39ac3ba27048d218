//go:build unix

package handover_test

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
	"github.com/liap-tui/savepoint/room"
)

// A match has a move for each tick, until a player sends "end". Its payout is a move in the game
// "prizes".
func matchKind(k *savepoint.Kind[game]) {
	k.Phase = func(g *game) string {
		switch {
		case slices.Contains(g.Moves, "paid"):
			return "paid"
		case slices.Contains(g.Moves, "begin"):
			return "playing"
		}
		return "other"
	}
}

func startRooms(ctx context.Context, s stores) http.Handler {
	rooms, err := room.Run(ctx, s.games, room.Game[game, string]{
		Rate:   100,
		Phases: []string{"playing"},
		Tick: func(_ *game, inputs []room.Input[string]) savepoint.Event[game] {
			if len(inputs) > 0 {
				return move{inputs[0].Value}
			}
			return move{}
		},
		Frame: func(g *game, _ string) ([]byte, error) { return fmt.Append(nil, len(g.Moves)), nil },
		Over:  func(g *game) bool { return slices.Contains(g.Moves, "end") },
		Pay: func(_ *game, p *room.Payout) savepoint.Event[game] {
			p.Add(s.games, "prizes", move{"prize"})
			return move{"paid"}
		},
	})
	if err != nil {
		panic(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /begin", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, rooms.Start(r.Context(), "m", move{"begin"}))
	})
	mux.HandleFunc("POST /end", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, rooms.Send("m", "ann", "end")) })
	mux.HandleFunc("POST /prizes", func(w http.ResponseWriter, r *http.Request) {
		st, err := s.games.Load(r.Context(), "prizes")
		fmt.Fprint(w, st.Value.Moves, err)
	})
	mux.HandleFunc("GET /frames", func(w http.ResponseWriter, r *http.Request) {
		for frame, err := range rooms.Frames(r.Context(), "m", "") {
			if err != nil {
				fmt.Fprintln(w, err)
				return
			}
			fmt.Fprintf(w, "%s\n", frame)
			if http.NewResponseController(w).Flush() != nil {
				return
			}
		}
		fmt.Fprintln(w, "result")
	})
	return mux
}

// runRooms is like run, for a server with rooms.
func (h *host) runRooms(r release) *server {
	r.kind = matchKind
	s := h.newServer(r)
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	go func() {
		defer close(s.done)
		s.err = handover.Serve(ctx, s.options(listenOn(h.socket, s), s, nil), s.register, func(ctx context.Context, st stores) http.Handler {
			handler := startRooms(ctx, st)
			if r.Fault == panicInStart {
				panic(r.Fault)
			}
			return handler
		})
	}()
	h.t.Cleanup(func() {
		cancel()
		<-s.done
	})
	return s
}

// A match plays through a failed handover and a successful one. Each ends the open stream, and the
// next stream continues after the last frame that the player saw.
func TestRooms_Handover(t *testing.T) {
	h := newHost(t)
	old := h.runRooms(release{Name: "old"})
	require.Equal(t, "<nil>", h.post("/begin"))

	seen := 0
	// watch calls meanwhile after the first frame, and returns the line that follows the last.
	watch := func(meanwhile func()) (end string) {
		ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
		defer cancel()
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+h.addr+"/frames", nil)
		require.NoError(t, err)
		resp, err := h.client.Do(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		lines := bufio.NewScanner(resp.Body)
		for first := true; lines.Scan(); first = false {
			tick, err := strconv.Atoi(lines.Text())
			if err != nil {
				return lines.Text()
			}
			require.Greater(t, tick, seen)
			if seen = tick; first {
				meanwhile()
			}
		}
		return fmt.Sprint("cut off: ", lines.Err())
	}

	var next *server
	assert.Contains(t, watch(func() { next = h.runRooms(release{Name: "broken", Fault: panicInStart}) }), "the server is stopping")
	require.Error(t, next.wait())
	assert.Contains(t, watch(func() { next = h.runRooms(release{Name: "new"}) }), "the server is stopping")
	require.NoError(t, old.wait())
	assert.Equal(t, "result", watch(func() { require.Equal(t, "<nil>", h.post("/end")) }))
	assert.Equal(t, "[prize] <nil>", h.post("/prizes"))
	next.stop()
	for _, s := range h.servers {
		assert.False(t, s.logged("room:"), s.Name)
	}
}
