//go:build linux

package faulttest

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// A call is one attempt at a request. Its start and end are ticks of a logical clock.
type call struct {
	request
	answer
	server     string
	start, end int64
}

// targets returns the games to which c appends.
func (c call) targets() []string {
	switch c.Op {
	case opMove, opOnce, opClaim:
		return []string{c.Game}
	case opTrade:
		return []string{c.Game, c.Other}
	}
	return nil
}

type record struct {
	moved
	time time.Time
}

// A history is what the servers said, and what was stored in the end. The logs give the order of
// each game's moves, so the checker does not have to search for one.
type history struct {
	calls  []call
	views  []notice
	logs   map[string][]record
	totals map[string]prefix
}

// seq returns the seq of a move in a game, or 0 if it is not stored.
func (h history) seq(id, name string) int {
	return 1 + slices.IndexFunc(h.logs[id], func(r record) bool { return r.Name == name })
}

// stored reports whether the game was ever in the state p.
func (h history) stored(id string, p prefix) bool {
	var at prefix
	for _, r := range h.logs[id][:min(p.N, len(h.logs[id]))] {
		at = at.with(r.Name)
	}
	return at == p
}

// A checker finds the violations in a history.
type checker struct {
	history
	byGame   map[string][]call // loads and writes
	byMove   map[string][]call // attempts that may have stored the move
	problems []string
}

func (k *checker) expect(ok bool, problem string, about ...any) {
	if !ok {
		k.problems = append(k.problems, fmt.Sprintf("%s: %+v", problem, about))
	}
}

// check returns a description of each violation.
func (h history) check() []string {
	k := checker{history: h, byGame: map[string][]call{}, byMove: map[string][]call{}}
	for _, c := range h.calls {
		k.byGame[c.Game] = append(k.byGame[c.Game], c)
		if c.Op == opTrade {
			k.byGame[c.Other] = append(k.byGame[c.Other], c)
		}
		if c.Outcome == unknown || (c.Outcome == succeeded && !c.Repeated) {
			k.byMove[c.Move.Name] = append(k.byMove[c.Move.Name], c)
		}
	}
	for _, c := range h.calls {
		k.expect(c.Outcome != fatal, "an error tells the client to give up", c)
		if c.final() {
			k.checkCall(c)
		}
	}
	for _, v := range h.views {
		k.expect(h.stored(v.Game, v.View), "a watcher saw a state that is not stored", v)
	}
	for id := range h.logs {
		k.checkLog(id)
	}
	return k.problems
}

// atLeast returns how many moves of a game had been acknowledged or loaded when c started. List
// promises to see only the acknowledged ones.
func (k *checker) atLeast(id string, c call) (n int) {
	for _, before := range k.byGame[id] {
		if before.Outcome != succeeded || before.end > c.start {
			continue
		}
		if before.Op != opLoad {
			n = max(n, k.seq(id, before.Move.Name))
		} else if c.Op != opList {
			n = max(n, before.Seen.Moves.N)
		}
	}
	return n
}

// possible reports whether move n of a game can have been stored before c ended.
func (k *checker) possible(id string, n int, c call) bool {
	if n == 0 || n > len(k.logs[id]) {
		return n == 0
	}
	name := strings.TrimSuffix(k.logs[id][n-1].Name, timerSuffix)
	return slices.ContainsFunc(k.byMove[name], func(w call) bool { return w.start < c.end })
}

func (k *checker) checkCall(c call) {
	for _, id := range c.targets() {
		seq := k.seq(id, c.Move.Name)
		if c.Outcome == refused {
			k.expect(seq == 0, "a refused move is stored", c)
			continue
		}
		k.expect(seq > 0, "an acknowledged move is lost", id, c)
		k.expect(seq == 0 || c.Seq == 0 || c.Seq == seq, "a move was acknowledged with another seq", seq, c)
	}
	switch {
	case c.Op == opClaim:
		k.expect(len(k.logs[c.Game])+len(k.logs[c.Other]) == 1, "not exactly one of two rival transactions is stored", c)
	case c.Op == opLoad || c.Outcome == refused:
		k.expect(k.stored(c.Game, c.Seen.Moves), "an answer rests on a state that is not stored", c)
		k.expect(c.Seen.Moves.N >= k.atLeast(c.Game, c), "an answer rests on a stale state", c)
	case c.Op == opList:
		k.checkList(c)
	}
}

func (k *checker) checkList(c call) {
	matches := func(n int) bool { return n > 0 && (c.Label == "" || c.Label == labelAt(n)) }
	for id, head := range c.Games {
		k.expect(matches(head.N) && k.possible(id, head.N, c), "a list contains a wrong game", id, c)
		k.expect(head.N >= k.atLeast(id, c), "a list is stale", id, c)
	}
	for id := range k.logs {
		if _, listed := c.Games[id]; !listed {
			n := k.atLeast(id, c)
			k.expect(!matches(n) || (!matches(n+1) && k.possible(id, n+1, c)), "a list omits a game", id, c)
		}
	}
}

func (k *checker) checkLog(id string) {
	log := k.logs[id]
	k.expect(k.totals[id].N == len(log) && k.stored(id, k.totals[id]), "the projection differs from the log", id)
	for i, r := range log {
		k.expect(k.seq(id, r.Name) == i+1, "a move is stored twice", id, r.Name)
		k.expect(!r.Timer || k.seq(id, r.Name+timerSuffix) > 0, "a timer did not fire", id, r.Name)
		if name, ok := strings.CutSuffix(r.Name, timerSuffix); ok {
			set := k.seq(id, name)
			k.expect(set > 0 && r.time.Sub(log[set-1].time) >= timerDelay, "a timer fired early", id, r.Name)
			continue
		}
		explains := func(c call) bool { return k.atLeast(id, c) <= i }
		k.expect(slices.ContainsFunc(k.byMove[r.Name], explains), "no call can have stored a move at its seq", id, r.Name)
	}
}
