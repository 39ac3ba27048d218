package swarm

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
)

// sourceFor returns a generator that depends only on a seed and a key. Its numbers are the same
// whichever goroutine calls it, and whatever else has been drawn. The key must not contain pointers.
func sourceFor(seed uint64, key ...any) *rand.Rand {
	h := fnv.New64a()
	fmt.Fprint(h, key...)
	return rand.New(rand.NewPCG(seed, h.Sum64()))
}

// ids are the IDs of the games of each kind. There are few, so that operations meet often.
var ids = []string{"a", "b", "c", "d"}

// randomID prefers the first IDs, which gives some games long logs.
func randomID(r *rand.Rand) string { return ids[min(r.IntN(len(ids)), r.IntN(len(ids)))] }

func pick[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }

// chance returns true one time in n.
func (w *world) chance(n int) bool { return w.rng.IntN(n) == 0 }

// sometimes returns true one time in n if a feature is on. It draws a number even if the feature is
// off, so that shrinking does not change the later choices of the operation.
func (w *world) sometimes(feature string, n int) bool { return w.chance(n) && w.on(feature) }

func (w *world) randomGame() name {
	return name{w.rng.IntN(maxKinds) % len(w.Strategies), randomID(w.rng)}
}

// randomMove returns a move, which the rules may reject.
func (w *world) randomMove() move {
	n, who, unique := w.rng.Int64N(1000), pick(w.rng, players), w.rng.Int64()
	r := w.rng.IntN(20)
	if n%4 == 0 && w.on("newrule") {
		return move{Name: "double"}
	}
	if added := newMoves[unique%int64(len(newMoves))]; n%3 > 0 && w.has(added.feature) {
		return added.move
	}
	switch {
	case r < 4:
		return move{Name: "join", Who: who}
	case r < 7:
		return move{Name: "stage", N: n % 3}
	case r < 10 && w.on("rand"):
		return move{Name: "roll", N: unique % 1e9}
	case r < 13 && w.on("idletimer") && unique%3 == 0:
		return move{Name: "sit", N: 1000 + n}
	case r < 13 && w.on("timers"):
		return move{Name: "arm", N: 1000 + n}
	case r == 13 && w.on("big"):
		return move{Name: "pad", N: n * 40}
	case r == 14 && n < 300:
		return move{Name: "fail"}
	case r == 15 && w.Version == 1:
		return move{Name: "idle"}
	}
	return move{Name: "add", N: n%5 - 1}
}

func (w *world) randomState() game {
	g := game{Gold: w.rng.Int64N(3)}
	g.Core.Stage, g.Core.Trail = w.rng.Int64N(3), w.rng.Int64N(2)
	g.Core.Players = []string{pick(w.rng, players)}
	if deadline := w.Clock + w.rng.Int64N(2000) - 500; w.sometimes("timers", 4) {
		g.Core.Deadline = deadline
	}
	return g
}

// randomSeq returns a seq of a game, or the one after its last. It prefers recent ones.
func (w *world) randomSeq(n name) uint64 {
	top, back := w.Model[n].seq()+1, w.rng.Uint64N(1000)
	if w.chance(2) {
		back %= 5
	}
	return top - back%(top+1)
}

func (w *world) randomSteps(n name) (steps []step) {
	for range w.rng.IntN(4) {
		s := step{what: "move", move: w.randomMove(), state: w.randomState(), seq: w.randomSeq(n)}
		switch r := w.rng.IntN(20); {
		case r < 2 && w.on("save"):
			s.what = "save"
		case r == 2 && w.on("delete"):
			s.what = "delete"
		case r >= 3 && r < 6 && w.on("undo"):
			s.what = "undo"
		case r >= 6 && r < 8 && w.on("undo"):
			s.what = "redo"
		case r == 8 && w.on("recover"):
			s.what = "revert"
		case r == 9:
			s.what = "refuse"
		}
		steps = append(steps, s)
	}
	return steps
}
