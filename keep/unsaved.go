package keep

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/maphash"
	"runtime"
	"slices"
	"time"
	"weak"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// Send cannot return an error, so the saves that it has to skip are reported in the log and in the
// database's health.

// skips describes the saves of a struct that were refused since it was last loaded or saved.
type skips struct {
	stale    time.Time // when a save first found the game changed
	notified time.Time // when that last led to a call of Kind.Repaired
	changes  int       // how many of the saves had something new to store
	sum      uint64    // of the latest one's document
	reported error     // the reason, once it has been logged
	reloaded bool      // the struct has another binding now
}

const (
	// repairWait is how long messages wait for Kind.Repaired to reload their game.
	repairWait = 5 * time.Second
	// repairRetry is the pause before a refused save calls it again, in case its reload failed.
	repairRetry = time.Second
	// lateChanges is how often a game may change after its end, as its players leave, before it
	// counts as being played.
	lateChanges = 16
)

var sumSeed = maphash.MakeSeed()

// refuse records that the save stores nothing, and decides whether that is worth a report.
func (v *saving[T]) refuse() {
	g, doc := v.store.typ, *v.buf
	was, is := g.finished(v.seen.doc), g.finished(doc)
	sum := maphash.Bytes(sumSeed, doc)
	v.refused = true
	g.rooms.locked(func() {
		b, skips := v.binding, &v.binding.skips
		if v.situation == changed && time.Since(skips.notified) >= repairRetry {
			skips.notified, b.room = time.Now(), b.serial
			skips.stale = cmp.Or(skips.stale, skips.notified)
			g.rooms.notify(b.slot)
		}
		if sum != skips.sum && !bytes.Equal(doc, v.seen.doc) {
			skips.sum, skips.changes = sum, skips.changes+1
		}
		allowed := 0
		if was && is || !was && !is && v.situation == deleted && b.deleting && b.lastMove == nil {
			allowed = lateChanges
		}
		v.loses = skips.changes > allowed || v.situation == changed || v.situation == outdated
		v.awaitsRepair = v.situation == changed && g.rooms.repaired != nil && time.Since(skips.stale) < repairWait
	})
}

// finished reports whether the game in a document is in a final phase.
func (g *gameType[T]) finished(doc []byte) bool {
	return slices.Contains(g.Final, (&Document{doc}).storedMeta().Phase)
}

// report reports a refused save of Send, once for each struct.
func (v *saving[T]) report() {
	r, b, first := v.store.typ.rooms.registry, v.binding, false
	r.locked(func() {
		if first = v.loses && b.skips.reported == nil && !b.skips.reloaded; !first {
			return
		}
		b.skips.reported = refusals[v.situation]
		if w := weak.Make(b); v.situation != outdated && !r.unsaved[w] {
			r.unsaved[w] = true
			runtime.AddCleanup(b, func(w weak.Pointer[binding]) { r.locked(func() { delete(r.unsaved, w) }) }, w)
		}
	})
	switch {
	case !first:
	case v.situation == outdated:
		v.store.logError("a game is no longer saved, so its messages are discarded", v.id, refusals[outdated])
	default:
		v.store.logError("a game is no longer saved, so its players see moves that a restart will lose", v.id, refusals[v.situation])
	}
}

// unsavedGames implements bridge.Patched.Unsaved.
func (r *rooms) unsavedGames() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var first *binding
	n := 0
	for w := range r.unsaved {
		if b := w.Value(); b != nil && b.skips.reported != nil {
			if n++; first == nil || b.serial < first.serial {
				first = b
			}
		}
	}
	if n == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s of kind %q %s being played without being saved, such as %q: %v",
		plural.Count(n, "game"), r.kind, plural.Pick(n, "is", "are"), first.id, first.skips.reported)}
}
