package web

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
)

// message is what the page of a table is sent after each change.
type message struct {
	Seq uint64
	Table
	Time int64 // milliseconds until the game goes on by itself, if people play; counted from the newest move
	Left int64 // and from now
}

const alive = 5 * time.Second // between two signs that the server is there

// watch sends a table as server-sent events, now and after each change. Who comes back after the connection was lost calls it again, and has the newest state.
func (h *handler) watch(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	type state struct {
		savepoint.State[Table]
		err error
	}
	id, me, states := r.FormValue("id"), keyOf(w, r), make(chan state)
	go func() {
		defer close(states)
		for seen, err := range h.tables.Watch(ctx, id, me) {
			select {
			case states <- state{seen, err}:
			case <-ctx.Done():
				return
			}
		}
	}()
	tick := time.NewTicker(alive)
	defer tick.Stop()
	for begun := false; ; {
		text := "event: alive\ndata:\n\n"
		select {
		case s, ok := <-states:
			if !ok || s.err != nil {
				if ok && !begun {
					h.fail(w, r, id, s.err)
				}
				return
			}
			b, err := json.Marshal(h.message(&s.State))
			if err != nil {
				return
			}
			text = fmt.Sprintf("data: %s\n\n", b)
		case <-tick.C:
		}
		if !begun {
			begun = true
			w.Header().Set("Content-Type", "text/event-stream")
		}
		if _, err := fmt.Fprint(w, text); err != nil || http.NewResponseController(w).Flush() != nil {
			return
		}
	}
}

func (h *handler) message(s *savepoint.State[Table]) message {
	m := message{Seq: s.Seq, Table: s.Value}
	if slices.ContainsFunc(m.Seats[:], func(s Seat) bool { return s.Name != "" && !s.Bot }) {
		from, wait := h.clock.wait(s.Updated, &m.Table)
		m.Time, m.Left = wait.Milliseconds(), max(0, time.Until(from.Add(wait))).Milliseconds()
	}
	return m
}

// listed is a table in the list of the first page.
type listed struct {
	ID string
	Table
}

const (
	mostListed = 12        // of each kind
	asleep     = time.Hour // after which a table is not listed: who played there has gone
)

// list sends the tables at which the player has a seat, and those that he can watch.
func (h *handler) list(w http.ResponseWriter, r *http.Request) {
	var answer struct{ Yours, People, Bots []listed }
	me := knownKey(r)
	for label, to := range map[string]*[]listed{stored.Player + me: &answer.Yours, stored.People: &answer.People, stored.Bots: &answer.Bots} {
		for head, err := range h.games.List(r.Context(), savepoint.ListOptions{Label: label}) {
			if err != nil || time.Since(head.Updated) > asleep {
				continue
			}
			if seen, err := h.tables.Load(r.Context(), head.ID, me); err == nil {
				*to = append(*to, listed{head.ID, seen.Value})
			}
			if len(*to) == mostListed {
				break
			}
		}
	}
	send(w, answer)
}
