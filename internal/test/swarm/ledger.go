package swarm

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A ledgerField is a value that "query -field" can follow.
type ledgerField struct {
	path  string
	value func(game) int64
}

// A ledgerLine is a record in the output of "query -field".
type ledgerLine struct {
	ID, Problem string
	Seq         uint64
	Changes     []struct {
		Path     string
		Old, New json.RawMessage
	}
}

// checkLedger compares "query -field" with the model: through the server if one is running, and
// otherwise on the file. kinds is the result of storedNames. It does not draw from w.rng, so that it
// has no effect on later operations.
func (w *world) checkLedger(live bool, kinds []string) {
	rng := sourceFor(w.opSeed, "ledger")
	for k, kind := range kinds {
		if !slices.ContainsFunc(w.Model.names(), func(n name) bool { return n.Kind == k }) {
			continue
		}
		field := pick(rng, w.ledgerFields(k))
		w.checkTable(live, k, kind, field)
		args := []string{"query", w.path(), "-kind", kind, "-field", field.path, "-n", "0", "-json"}
		match := everything
		if rng.IntN(3) == 0 {
			who := pick(rng, players)
			args, match = append(args, "-actor", who), func(r *record) bool { return r.Actor == who }
		}
		if rng.IntN(2) == 0 {
			args = append(args, "-newest")
		}
		w.log("the command runs %q; live: %t", args[2:], live)
		out, err := w.runReader(live, args)
		var lines []ledgerLine
		if len(out) > 0 {
			w.must("query -field", json.Unmarshal(out, &lines))
		}
		hasProblem := slices.ContainsFunc(lines, func(l ledgerLine) bool { return l.Problem != "" })
		if hasProblem != (err != nil) {
			w.fail("query -field: exit status", "%v: %.2000s", err, out)
		}
		for _, n := range w.Model.names() {
			if n.Kind == k {
				w.sameLedger(n, field, match, lines)
			}
		}
	}
}

// runReader runs a command through the server if live is set, and otherwise on the file.
func (w *world) runReader(live bool, args []string) ([]byte, error) {
	if live {
		return w.runCLI(nil, args, w.readingTool()...)
	}
	return w.runCommand(w.commandOptions(), nil, true, args...)
}

func (w *world) storedNames() (names []string) {
	for k := range w.Strategies {
		names = append(names, w.storedName(k))
	}
	return names
}

// ledgerFields returns the fields of a kind's states in the running version.
func (w *world) ledgerFields(k int) []ledgerField {
	trail := func(g game) int64 { return g.Core.Trail }
	if w.keeps(name{Kind: k}) {
		return []ledgerField{{"trail", trail}}
	}
	money := map[int]ledgerField{
		1: {"Gold", func(g game) int64 { return g.Gold }},
		2: {"Coins", func(g game) int64 { return 10 * g.Gold }},
		3: {"Purse.Cents", func(g game) int64 { return 1000 * g.Gold }},
	}
	return []ledgerField{{"Core.Trail", trail}, money[w.Version]}
}

// asFields respells a path. A field looks like a map key until a version that has it writes.
var asFields = strings.NewReplacer(`["`, ".", `"]`, "")

// sameLedger compares the lines of one game with its records that match.
func (w *world) sameLedger(n name, field ledgerField, match func(*record) bool, lines []ledgerLine) {
	m := w.Model[n]
	got := map[uint64]string{}
	for _, l := range lines {
		if l.ID != n.ID || l.Seq <= m.Base {
			continue
		}
		for _, c := range l.Changes {
			got[l.Seq] += fmt.Sprintf("%s: %s>%s", asFields.Replace(c.Path), string(c.Old), string(c.New))
		}
		if l.Problem != "" {
			got[l.Seq] = "problem: " + l.Problem
		}
	}
	valueAt := func(seq uint64) string {
		r := m.record(seq)
		unborn := seq == 0 && m.record(1).Name == "_replaced"
		blank := w.keeps(n) && (seq == 0 || r.State.blank())
		if r.Deleted || unborn || blank {
			return ""
		}
		return strconv.FormatInt(field.value(r.State), 10)
	}
	for seq := m.Base + 1; seq <= m.seq(); seq++ {
		line, want := got[seq], ""
		delete(got, seq)
		if old, now := valueAt(seq-1), valueAt(seq); old != now && match(m.record(seq)) {
			want = fmt.Sprintf("%s: %s>%s", field.path, old, now)
		}
		mayBeCompacted := line == "" && m.BaseUnknown
		excused := strings.HasPrefix(line, "problem") && (w.mayLackState(m, seq-1) || w.mayLackState(m, seq))
		if !mayBeCompacted && !excused {
			w.same("query -field", m.place(n, seq), want, line)
		}
	}
	if len(got) > 0 {
		w.fail("query -field: an unexpected record", "%v: %v", n, got)
	}
}

// mayLackState reports whether the running release may be unable to read the state after record seq.
func (w *world) mayLackState(m *machine, seq uint64) bool {
	if m.recorded(seq) && m.record(seq).Version <= w.Version {
		return false
	}
	return w.mayRefusePast(m) || w.cannotReplay(m, m.First)
}
