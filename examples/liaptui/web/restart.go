package web

import (
	"context"
	"crypto/rand"
	"net/http"

	"github.com/liap-tui/savepoint"
)

// process identifies this run of the server, so that a page can tell a restart from a lost
// connection.
var process = rand.Text()

// A start marks which records were stored before the server began to serve.
type start struct {
	pos uint64 // the position of the last of them
	err error  // why pos is unknown
}

func startOf(db *savepoint.DB) start {
	latest, err := db.Query(context.Background(), savepoint.Query{Newest: true, Limit: 1})
	if err != nil || len(latest.Records) == 0 {
		return start{err: err}
	}
	return start{pos: latest.Records[0].Pos}
}

// resumed sends the move at which this server found a game in the file. The game's latest move
// would not do, because bots may have moved again before a page reconnects.
func (h *handler) resumed(w http.ResponseWriter, r *http.Request) {
	id := r.FormValue("id")
	move, err := h.moveAtStart(r.Context(), id)
	if err != nil {
		h.fail(w, r, id, err)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	send(w, struct{ Move uint64 }{move})
}

// moveAtStart returns the seq that a game had at h.start, or 0 if it began later.
func (h *handler) moveAtStart(ctx context.Context, id string) (uint64, error) {
	if h.start.err != nil {
		return 0, h.start.err
	}
	for record, err := range h.games.Events(ctx, id, savepoint.EventRange{Newest: true, InFile: true}) {
		if err != nil {
			return 0, err
		}
		if record.Pos <= h.start.pos {
			return record.Seq, nil
		}
	}
	return 0, nil
}
