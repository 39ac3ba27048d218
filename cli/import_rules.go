package cli

import (
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/cli/internal/term"
)

// warnOfRules names the imported machines that a changed rule affects, or may affect.
func (i *importer) warnOfRules() {
	if names := i.named(func(m *importedMachine) bool { return m.differs }); names != "" {
		i.c.note("this binary replays the moves of %s differently, although the minor version is the same: the exported states were kept, and the earlier states that they contradict cannot be read", names)
	}
	if names := i.named(func(m *importedMachine) bool { return m.otherRules && !m.deleted }); names != "" {
		i.c.note("no stored state follows the last moves of %s, which another minor version has played: if a rule has changed, start and stop that release, export again, and import into a new file", names)
	}
}

// maxNamed is how many machines a warning names.
const maxNamed = 3

// named counts the machines that match, and names the first ones. It returns "" if there are none.
func (i *importer) named(matches func(*importedMachine) bool) string {
	var names []string
	for name, m := range i.seen {
		if matches(m) {
			names = append(names, term.Printable(name.kind+"/"+name.id))
		}
	}
	if len(names) == 0 {
		return ""
	}
	count := term.Count(len(names), "machine")
	slices.Sort(names)
	if len(names) > maxNamed {
		names = append(names[:maxNamed], "...")
	}
	return count + " (" + strings.Join(names, ", ") + ")"
}
