package swarm

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
)

// opExport continues with a new database, into which an export of the old one is imported.
func (w *world) opExport(name) {
	// An export omits the consent to lack these; see docs/CAVEATS.md.
	if w.wentBack() && slices.ContainsFunc([]string{"newfield", "newmove", "newkind", "newphase", "newfinal", "minor"}, w.on) {
		return
	}
	for _, m := range w.Model { // Nor can a release import a move that its Apply rejects.
		if w.wentBack() && slices.ContainsFunc(m.Records, func(r record) bool { return r.Move.Name == "dare" && !r.Recorded }) {
			return
		}
	}
	renamed := w.storedName(w.KeepKind) != w.kindName(w.KeepKind)
	kinds := w.storedNames()
	w.close()
	typedExport, typedImport := !w.sometimes("stock", 2), !w.sometimes("stock", 2)
	if renamed { // Only the application knows the new name.
		typedExport, typedImport = true, true
	}
	w.log("export and import; with the types of package keep: %t and %t", typedExport, typedImport)
	w.checkLedger(false, kinds)
	exported := w.export(typedExport)
	input := exported
	if w.chance(2) { // The later steps compare the imported states with those of the default export.
		w.log("export the changes")
		input = w.command(nil, typedExport, "export", w.path(), "-changes")
	}
	w.Dir += "i"
	w.prepareDir()
	w.command(input, typedImport, "import", w.path())
	if typedImport {
		w.importTypo(typedExport)
	}
	if w.chance(2) {
		w.log("import again")
		w.command(pick(w.rng, [][]byte{exported, input}), typedImport, "import", w.path())
	}
	// An empty import creates no file. A snapshot of another minor version gains an explicit state.
	if w.chance(2) && len(w.Model) > 0 && !(w.on("minor") && w.Previous > 0) {
		w.log("export again")
		w.sameExport(exported, w.command(nil, typedExport, "export", w.path()))
	}
	for n, m := range w.Model {
		m = m.clone()
		m.Floor, m.FloorUnknown = m.Base, m.BaseUnknown // the new database has an empty archive
		for seq := m.First; seq <= m.Base || (m.BaseUnknown && seq <= m.seq()); seq++ {
			m.record(seq).Unlogged = true
		}
		m.exported()
		// An import declares other rules only for unrecorded moves; see docs/CAVEATS.md.
		if w.wentBack() && slices.ContainsFunc(m.Records, func(r record) bool { return w.contradicts(&r) }) {
			w.Undeclared = true
		}
		w.Model[n] = m
	}
	w.reread()
	if w.Naming != firstName {
		w.Naming = importedName
	}
	w.moments, w.positions, w.Imported = nil, map[place]uint64{}, w.Tick
	w.changeTimeline()
	// After an empty import, the application creates a new database, which knows of no earlier one.
	if _, err := os.Stat(w.path()); errors.Is(err, fs.ErrNotExist) && w.on("project") {
		w.post("project", posting{Rewind: true})
	}
	w.moveClock(1)
	w.use("export")
	w.open()
	w.checkAll()
}

// export returns an export of the closed file. If that is refused because it would lack a score
// that a rollback has set aside, export follows the advice to migrate first.
func (w *world) export(typed bool) []byte {
	var mayRefuse, mustRefuse bool
	for _, m := range w.Model {
		if r := m.last(); r.Lossy && r.NamedBy <= w.Version {
			score := r.State.Extra.Score
			mayRefuse, mustRefuse = true, mustRefuse || (typed && !r.Deleted && score != 0 && score != unknown)
		}
	}
	if mayRefuse {
		out, err := w.runCommand(w.commandOptions(), nil, typed, "export", w.path())
		if err == nil && mustRefuse {
			w.fail("an export drops the values that a rollback has set aside", "%.2000s", out)
		}
		if err != nil && strings.Contains(err.Error(), `run "migrate" and export again`) {
			w.log("the export is refused")
			w.open()
			if w.on("live") {
				w.migrateByCommand()
			} else {
				w.opMigrate(name{})
			}
			w.close()
		}
	}
	return w.command(nil, typed, "export", w.path())
}

// importTypo checks that an import cannot give a game of package keep a field that its type lacks.
// The file must have the schema.
func (w *world) importTypo(typed bool) {
	var first name
	for n, m := range w.Model {
		// An import refuses any event for a game that is deleted or needs a migration.
		last := m.last()
		sameMinor := !w.on("minor") || (last.ByUpdate && !last.HandsBack) == w.Updated
		takesEvents := m.missing() == nil && last.Version == w.Version && sameMinor
		if w.keeps(n) && takesEvents && (first.ID == "" || n.ID < first.ID) {
			first = n
		}
	}
	if first.ID == "" || (!typed && w.on("migrate")) { // The import has not stored the schemas of other versions.
		return
	}
	line := fmt.Appendf(nil, `{"kind":%q,"id":%q,"seq":%d,"event":"changed","data":{"typo":1}}`, w.kindName(first.Kind), first.ID, w.Model[first].seq()+1)
	if _, err := w.runCommand(w.commandOptions(), line, typed, "import", w.path()); err == nil || !strings.Contains(err.Error(), "typo") {
		w.fail("an import does not refuse an unknown field", "%s: %v", line, err)
	}
}

// specifics matches the parts of a message that differ from run to run.
var specifics = regexp.MustCompile(`"[^"]*"|\S*/\S*|[\d\s]+`)

// command runs the command-line tool on a closed file and returns its output. Unless typed is set,
// the tool lacks the types of the kind that belongs to package keep.
func (w *world) command(stdin []byte, typed bool, args ...string) []byte {
	out, err := w.runCommand(w.commandOptions(), stdin, typed, args...)
	if err != nil {
		text := err.Error()
		last := specifics.ReplaceAllString(text[max(0, strings.LastIndex(text, "savepoint")):], " ")
		w.fail(fmt.Sprintf("%s, typed %t: %.70s", args[0], typed, last), "%s", text)
	}
	if bytes.Contains(out, []byte(originKey)) {
		w.fail(args[0]+" prints "+originKey, "%.2000s", out)
	}
	return out
}

// unstableFields depend on the order in which the games were stored or exported. An import also
// adds a new field to the states that predate it.
var unstableFields = regexp.MustCompile(`,"(pos|export_first|export_lines)":\w+|"Badge":0,`)

// sameExport compares the lines of two exports that describe games. An import assigns new
// positions, and hidden IDs are exported in no particular order.
func (w *world) sameExport(first, second []byte) {
	count := map[string]int{}
	for i, export := range [][]byte{first, second} {
		lines := slices.Collect(strings.Lines(string(export)))
		for j, line := range lines {
			line, initial := splitBase(unstableFields.ReplaceAllString(line, ""))
			if initial != "" {
				count[initial] += 1 - 2*i
			}
			if !prunable(lines[j:]) {
				count[line] += 1 - 2*i
			}
		}
	}
	var differences []string
	for line, n := range count {
		if n != 0 {
			differences = append(differences, fmt.Sprintf("%+d %.2000s", -n, line))
		}
	}
	if differences != nil {
		w.fail("an import exports differently", "\n%s", strings.Join(differences, ""))
	}
}

// splitBase removes the other states that the line of a base may have. An import ignores the
// recorded one. The initial one moves to the next line if an import prunes the first, so splitBase
// returns it as a line of its own.
func splitBase(line string) (rest, initial string) {
	var base struct {
		Kind, ID string
		Snapshot struct {
			State   json.RawMessage `json:"recorded_state"`
			Initial json.RawMessage
		}
	}
	if json.Unmarshal([]byte(line), &base) != nil {
		return line, ""
	}
	if s := base.Snapshot.State; s != nil {
		line = strings.Replace(line, `"recorded_state":`+string(s)+",", "", 1)
	}
	if s := base.Snapshot.Initial; s != nil {
		line = strings.Replace(line, `"initial":`+string(s)+",", "", 1)
		initial = fmt.Sprintf("the initial state of %s/%s: %s\n", base.Kind, base.ID, s)
	}
	return line, initial
}

// prunable reports whether the first line is a snapshot that the policy may add or prune during an
// import. That excludes tagged snapshots, the base of a log, and a version's last one before it.
func prunable(lines []string) bool {
	var first, next struct {
		Kind, ID, Event, Reason, Version string
		Tags                             []string
	}
	if json.Unmarshal([]byte(lines[0]), &first) != nil || len(first.Tags) > 0 {
		return false
	}
	if first.Event == "_snapshot" {
		return true
	}
	return first.Reason == "base" && len(lines) > 1 && json.Unmarshal([]byte(lines[1]), &next) == nil &&
		next.Reason == "base" && next.Kind == first.Kind && next.ID == first.ID && next.Version == first.Version
}
