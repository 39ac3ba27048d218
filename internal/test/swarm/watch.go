package swarm

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"time"

	sp "github.com/liap-tui/savepoint"
)

// watchedIDs are the games of each kind that have a watcher and a spectator.
var watchedIDs = ids[:2]

// spectator is the viewer of View.Serve, from whom most moves are hidden.
const spectator = "spectator"

// seenBy returns what a viewer may see of a game.
func (g game) seenBy(viewer string) game {
	if viewer == spectator {
		return game{Core: core{Stage: g.Core.Stage, Players: g.Core.Players}}
	}
	return g
}

// A server is the store of a kind that has a view.View.
type server interface {
	serve(w http.ResponseWriter, r *http.Request, id string)
	watchAs(ctx context.Context, id, viewer string) iter.Seq2[sp.State[game], error]
	replayAs(id, viewer string, from sp.Point) iter.Seq2[sp.State[game], error]
}

func (w *world) startWatchers(running context.Context) {
	o := &w.observers
	o.watched, o.served = map[name]sp.State[game]{}, map[name]*game{}
	for k, store := range w.stores {
		for _, id := range watchedIDs {
			if w.on("watch") {
				o.running.Go(func() { w.watch(running, store, name{k, id}) })
			}
			if s, ok := store.(server); ok && w.on("serve") {
				o.running.Go(func() { w.spectate(running, s, name{k, id}) })
			}
			if s, ok := store.(server); ok && w.on("careless") && id == watchedIDs[0] {
				for _, guest := range guests {
					o.running.Go(func() { w.watchAsGuest(running, s, name{k, id}, guest) })
				}
			}
		}
	}
}

// reconnect is how long a watcher waits after its game has turned out not to exist.
const reconnect = 3 * time.Millisecond

// watch follows a game. A watch ends when the game does not exist, so it is started again.
func (w *world) watch(running context.Context, s store, n name) {
	for ok := true; ok; ok = rest(running, reconnect) {
		for st, err := range s.watch(running, n.ID) {
			if !w.excused(err) {
				w.notice("view.Watch ends with "+class(err), "%v", err)
			}
			w.mu.Lock()
			w.observers.watched[n] = st
			w.mu.Unlock()
		}
	}
}

// spectate follows a game as a browser would, but reconnects even after "gone".
func (w *world) spectate(running context.Context, s server, n name) {
	r := httptest.NewRequestWithContext(running, http.MethodGet, "/", nil)
	for ok := true; ok; ok = rest(running, reconnect) {
		s.serve(&browser{ResponseRecorder: httptest.NewRecorder(), w: w, game: n}, r, n.ID)
	}
}

// A browser receives one stream of View.Serve.
type browser struct {
	*httptest.ResponseRecorder
	w    *world
	game name
	last *game
}

// Flush handles the events that have been written.
func (b *browser) Flush() {
	defer b.Body.Reset()
	for event := range bytes.SplitSeq(b.Body.Bytes(), []byte("\n\n")) {
		data, isMessage := bytes.CutPrefix(event, []byte("data:"))
		var seen *game
		if isMessage {
			seen = b.decode(data)
		} else if !bytes.HasPrefix(event, []byte("event: gone")) {
			continue
		}
		b.w.mu.Lock()
		b.w.observers.served[b.game] = seen
		b.w.mu.Unlock()
	}
}

func (b *browser) decode(data []byte) *game {
	seen, d := new(game), json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(seen); err != nil || !seen.equal(seen.seenBy(spectator)) {
		b.w.notice("View.Serve sends more than the view", "%v: %s: %v", b.game, data, err)
	}
	if b.last != nil && b.last.equal(*seen) {
		b.w.notice("View.Serve reveals a hidden move", "%v: %s", b.game, data)
	}
	b.last = seen
	return seen
}

// awaitWatchers waits until the watchers and the spectators show the current state of the model.
// It flushes only to end a long delay, because they must also receive the writes of Go under
// SnapshotOnly.
func (w *world) awaitWatchers() {
	for k, store := range w.stores {
		for _, id := range watchedIDs {
			n := name{k, id}
			if (w.on("watch") || w.on("serve")) && w.hasLongDelay(n) {
				w.flush()
			}
			if w.on("watch") {
				w.eventually("view.Watch falls behind", func() error { return w.watchLags(n) })
			}
			if _, ok := store.(server); ok && w.on("serve") {
				w.eventually("View.Serve falls behind", func() error { return w.spectatorLags(n) })
			}
			if w.Model[n].missing() == nil {
				w.use("watch", "serve")
				if !w.keeps(n) {
					w.use("incremental")
				}
			}
		}
	}
}

func (w *world) watchLags(n name) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	var want sp.State[game]
	if m := w.Model[n]; m.missing() == nil {
		want.Seq, want.Value = m.seq(), m.last().State
	}
	if got := w.observers.watched[n]; got.Seq != want.Seq || !got.Value.equal(want.Value) {
		return fmt.Errorf("%v: want %d %v, got %d %v",
			n, want.Seq, want.Value.Core.Players, got.Seq, got.Value.Core.Players)
	}
	return nil
}

func (w *world) spectatorLags(n name) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	var want *game
	if m := w.Model[n]; m.missing() == nil {
		want = new(m.last().State.seenBy(spectator))
	}
	if got := w.observers.served[n]; (got == nil) != (want == nil) || (got != nil && !got.equal(*want)) {
		return fmt.Errorf("%v: want %v, got %v", n, want, got)
	}
	return nil
}

// checkReplay compares View.States with the model. The model does not know which records with equal
// times were written together, so their states may be omitted.
func (w *world) checkReplay(s server, n name) {
	m := w.Model[n]
	next := max(m.Base, 1)
	visible := func(seq uint64) bool { return !m.record(seq).Deleted && m.record(seq).Life == m.last().Life }
	viewer := spectator
	if m.hasForeign() { // A spectator does not see the score.
		viewer = "anybody"
	}
	for st, err := range s.replayAs(n.ID, viewer, sp.AtSeq(next)) {
		if m.last().Deleted {
			w.expect("View.States", sp.ErrDeleted, err)
			return
		}
		for seq := next; err != nil && seq <= m.seq(); seq++ {
			if w.unreadable(n, seq, err) && (seq == m.Base || !isAny(err, sp.ErrDeleted)) {
				return
			}
		}
		w.must("View.States", err)
		for ; next < st.Seq; next++ {
			if visible(next) && m.record(next).Time != m.record(next+1).Time {
				w.fail("View.States omits a move", "%v: record %d", n, next)
			}
		}
		if st.Seq < next || !visible(st.Seq) {
			w.fail("View.States shows too much", "%v: record %d", n, st.Seq)
		}
		w.sameGame("View.States", n, m.record(st.Seq).State.seenBy(viewer), st.Value)
		next++
	}
	w.same("View.States: end", n, m.seq()+1, next)
}
