// Package sides words the warning that only one side of some transactions is affected, so that
// reports, commands and the inspector agree.
package sides

import (
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// maxNamed is the number of machines that a text names.
const maxNamed = 5

// Records describes n records of transactions. others names some of the machines that those
// transactions also wrote to.
func Records(n int, others []string) string {
	text := plural.Count(n, "record") + plural.Pick(n, " of a transaction", " of transactions") + " with other machines"
	if len(others) == 0 {
		return text
	}
	named := others[:min(len(others), maxNamed)]
	text += ", including " + strings.Join(named, ", ")
	if more := len(others) - len(named); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// Warning returns the sentences for an operator who takes back such records.
func Warning(n int, others []string) string {
	return "This affects " + Records(n, others) +
		". Their side is not changed, so what was traded may exist twice or not at all: correct them too, unless that is done."
}
