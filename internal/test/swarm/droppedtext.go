package swarm

import (
	"bytes"
	"slices"
)

// In version 1 of a game of keep, each seat has the player's address. The migration to version 2
// drops it, so a later release must redact text that its callback cannot see.

func (gold[X]) hasMail() {}

// mailOf returns the address of a player at a table with the money M.
func mailOf[M any](who string) string {
	if _, ok := any(*new(M)).(interface{ hasMail() }); !ok || who == anonymous {
		return ""
	}
	return address(who)
}

func address(who string) string { return "to" + who + "@example.org" }

// hidesMail reports whether a game may have addresses that the running version cannot see.
func (w *world) hidesMail(n name) bool {
	return w.keeps(n) && w.Version > 1 && slices.ContainsFunc(w.Model[n].Records, func(r record) bool { return r.Version == 1 })
}

// mayListMail reports whether Redact may refuse. If the callback finds no name to replace, Redact
// cannot tell that the addresses are those of other players.
func (w *world) mayListMail(n name, who string) bool {
	return w.hidesMail(n) && !slices.Contains(w.Model[n].last().State.Core.Players, who)
}

// checkMailRedacted checks that a player's address is nowhere in the log of a game of keep.
func (w *world) checkMailRedacted(n name, who string) {
	w.walkStored(n, func(seq uint64, b []byte) {
		if seq >= w.Model[n].Base && bytes.Contains(b, []byte(address(who))) {
			w.notice("a redacted address is still stored", "%v at %d: %q", n, seq, b)
		}
	})
}
