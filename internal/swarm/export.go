package swarm

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/cli"
)

// opExport continues with a new database, into which an export of the old one is imported.
func (w *world) opExport(name) {
	w.close()
	w.log("export and import")
	exported := w.command(nil, "export")
	w.Dir += "i"
	w.prepareDir()
	w.command(exported, "import")
	if w.chance(2) {
		w.log("import again")
		w.command(exported, "import")
	}
	if w.chance(2) && len(w.Model) > 0 { // an empty import creates no file
		w.log("export again")
		w.sameExport(exported, w.command(nil, "export"))
	}
	for n, m := range w.Model {
		m = m.clone()
		m.Floor, m.FloorUnknown = m.Base, m.BaseUnknown // the new database has an empty archive
		w.Model[n] = m
	}
	if w.Naming != firstName {
		w.Naming = importedName
	}
	w.moments, w.positions, w.Imported = nil, map[place]uint64{}, w.Tick
	w.observers.projectedPos = 0
	w.moveClock(1)
	w.use("export")
	w.open()
	w.checkAll()
}

// specifics matches the parts of a message that differ from run to run.
var specifics = regexp.MustCompile(`"[^"]*"|\S*/\S*|[\d\s]+`)

// command runs a subcommand of the command-line tool on the closed file and returns its output.
func (w *world) command(stdin []byte, subcommand string) []byte {
	o := w.options()
	o.Backup, o.RetainEvery = backup.Options{}, -1
	options := []cli.Option{cli.Options(o)}
	for k := range w.Strategies {
		options = append(options, programs[w.Version].cliKind(w.setup, k))
	}
	var stdout, stderr bytes.Buffer
	args := []string{subcommand, w.path()}
	if code := cli.Run(ctx, args, bytes.NewReader(stdin), &stdout, &stderr, options...); code != 0 {
		text := stderr.String()
		last := specifics.ReplaceAllString(text[max(0, strings.LastIndex(text, "savepoint")):], " ")
		w.fail(fmt.Sprintf("%s: exit status %d: %.70s", subcommand, code, last), "%s", text)
	}
	return stdout.Bytes()
}

// orderFields depend on the order in which the games were stored or exported.
var orderFields = regexp.MustCompile(`,"(pos|export_first|export_lines)":\w+`)

// sameExport compares the lines of two exports that describe games. An import assigns new
// positions, and hidden IDs are exported in no particular order.
func (w *world) sameExport(first, second []byte) {
	count := map[string]int{}
	for i, export := range [][]byte{first, second} {
		lines := slices.Collect(strings.Lines(string(export)))
		for j, line := range lines {
			if !prunable(lines[j:]) {
				count[orderFields.ReplaceAllString(line, "")] += 1 - 2*i
			}
		}
	}
	var differences []string
	for line, n := range count {
		if n != 0 {
			differences = append(differences, fmt.Sprintf("%+d %.600s", -n, line))
		}
	}
	if differences != nil {
		w.fail("an import exports differently", "\n%s", strings.Join(differences, ""))
	}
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
