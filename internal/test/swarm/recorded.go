package swarm

import (
	"errors"
	"slices"
	"strings"

	sp "github.com/liap-tui/savepoint"
)

// With the feature "recorded", the kinds record their moves, and with "switched", any restart may
// turn that off or on again. None of the exceptions in rules.go applies to a recorded state: it is
// never refused, it needs no snapshot, and its score is the one that was acknowledged.

// switchRecording decides whether the application that starts next has Kind.Recorded. It does not
// draw from w.rng, so that a seed plays the same games with and without the feature.
func (w *world) switchRecording() {
	recorded := sourceFor(w.opSeed, "recorded").IntN(5) < 3
	if !w.on("switched") || recorded == w.Recorded {
		return
	}
	w.Recorded = recorded
	w.log("Kind.Recorded becomes %t", recorded)
}

// mayRecordByDefault reports whether the kinds may leave Kind.Recorded unset.
func (s *setup) mayRecordByDefault() bool {
	return !s.on("switched") && !s.on("within") && !s.Normalized
}

// checkUndecided checks that Register rejects a kind with unrecorded moves that sets neither
// Recorded nor Unrecorded.
func checkUndecided[S any](w *world, k sp.Kind[S]) {
	k.Unrecorded = false
	_, err := sp.Register(w.db, k)
	refused := err != nil && strings.Contains(err.Error(), "Kind.Unrecorded")
	w.same("Register rejects a kind that would begin to record", err, true, refused)
}

// alwaysRecords reports whether every event of a run is recorded.
func (s *setup) alwaysRecords() bool {
	otherKinds := s.on("tally") || s.on("newkind") || s.on("leaderboard")
	return s.on("recorded") && !s.on("switched") && !otherKinds
}

// recorded reports whether the state after record seq is that of a recorded move.
func (m *machine) recorded(seq uint64) bool {
	for seq > m.First {
		switch r := m.record(seq); {
		case r.WentBack:
			seq = r.From
		case r.maintenance() || r.Deleted:
			seq--
		default:
			return r.Recorded
		}
	}
	return false
}

// hasRecorded reports whether any move of a game is recorded.
func (m *machine) hasRecorded() bool {
	return m != nil && slices.ContainsFunc(m.Records, func(r record) bool { return r.Recorded })
}

// allRecorded reports whether a game has moves, and all of them are recorded.
func (m *machine) allRecorded() bool {
	unrecorded := func(r record) bool { return r.Name == "move" && !r.Recorded }
	return m.hasRecorded() && !slices.ContainsFunc(m.Records, unrecorded)
}

// mayUpdateAfterKill reports whether the update can be the first to open the file after a kill,
// because no game needs a replay, whichever of its possible states it is in. Otherwise the new rule
// would apply to the old moves, as docs/UNRECORDED.md states.
func (w *world) mayUpdateAfterKill(possible map[name][]*machine) bool {
	if !w.on("hotfix") || w.Updated {
		return false
	}
	for n, states := range possible {
		for _, m := range states {
			if m.missing() != nil {
				continue
			}
			stored := w.keeps(n) || m.last().Unlogged
			if m.TakenBack || m.restoresMoves(m.seq()) || (!stored && m.replays(m.seq(), func(move) bool { return true })) {
				return false
			}
		}
	}
	return true
}

// recordsMoves reports whether the moves that are made in a game now are recorded.
func (s *setup) recordsMoves(n name) bool {
	return s.Recorded && !s.snapshotOnly(n)
}

// mayLeaveDoubt reports whether a changed rule may keep Redact from changing recorded states.
func (s *setup) mayLeaveDoubt(m *machine) bool {
	return m.hasRecorded() && (m.hasForeign() || s.cannotReplay(m, m.Base))
}

// redactDespiteDoubt calls Redact. If that is refused after a changed rule, it checks that nothing
// has changed, and follows the advice in the error. Sometimes it starts with that remedy.
func (w *world) redactDespiteDoubt(n name, red *redaction) error {
	s := w.stores[n.Kind]
	if !w.mayLeaveDoubt(w.Model[n]) {
		return s.redact(n.ID, red)
	}
	if !w.chance(3) {
		err := s.redact(n.ID, red)
		if !errors.Is(err, sp.ErrUnsupported) || !strings.Contains(err.Error(), "RedactOptions.State") {
			return err
		}
		w.log("  it is refused: %v", err)
		w.checkGame(n)
	}
	w.log("  RedactWith edits the states")
	red.editsStates = true
	return s.redact(n.ID, red)
}

// anonymized returns the state without the name of a player.
func (g game) anonymized(who string) game {
	g.Core.Players = slices.Clone(g.Core.Players)
	for i, player := range g.Core.Players {
		if player == who {
			g.Core.Players[i] = anonymous
		}
	}
	return g
}
