package web

import (
	"net/http"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
)

// message is what a table's page receives after each change.
type message struct {
	Table
	Time int64 // milliseconds from the latest move until the next automatic move; 0 if no clock runs
	Left int64 // milliseconds from now until that move

	Move    uint64 // the seq of the latest move
	Process string // changes when the server restarts
	Durable bool   // the game survives a restart

	Network string `json:",omitempty"` // while the viewer can invite friends: the lobby's URL for other hosts
}

// watch streams a table as server-sent events.
func (h *handler) watch(w http.ResponseWriter, r *http.Request) {
	h.tables.ServeFunc(w, r, r.FormValue("id"), keyOf(w, r), h.message)
}

// look sends the current message of a table, to a page that polls instead of holding a stream.
func (h *handler) look(w http.ResponseWriter, r *http.Request) {
	id := r.FormValue("id")
	seen, err := h.tables.Load(r.Context(), id, keyOf(w, r))
	if err != nil {
		h.fail(w, r, id, err)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	send(w, h.message(seen))
}

// message adds the clock and the move number to a table. They reveal that a move was made, and
// when, which is no secret in this game: every move shows on the table.
func (h *handler) message(s savepoint.State[Table]) any {
	m := message{Table: s.Value, Move: s.Seq, Process: process, Durable: h.durable}
	if m.Phase == game.Waiting && m.You != game.NoSeat {
		m.Network = h.network
	}
	if slices.ContainsFunc(m.Seats[:], func(s Seat) bool { return s.Name != "" && !s.Bot }) {
		from, wait := h.clock.wait(h.games.DB(), s.Updated, &m.Table)
		m.Time, m.Left = wait.Milliseconds(), max(0, time.Until(from.Add(wait))).Milliseconds()
	}
	return m
}

// listed is an entry in the lobby's list of tables.
type listed struct {
	ID string
	Table
}

const (
	mostListed = 12        // per list
	asleep     = time.Hour // A table that is idle for this long is abandoned, and not listed.
)

// list sends the tables at which the player has a seat, and those that the player can watch.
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
