package repo_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	_ "github.com/liap-tui/savepoint" // links the packages that declare notes
	_ "github.com/liap-tui/savepoint/engine/transfer"
	"github.com/liap-tui/savepoint/internal/storage/notes"
)

// TestDocs_Notes checks that the table of notes says what happens to each note if it is corrupt.
func TestDocs_Notes(t *testing.T) {
	inRoot(t)
	documented, declared := map[string]string{}, map[string]string{}
	for _, row := range tableOf(t, "docs/internals/FORMAT.md", "| name | if corrupt | bytes |") {
		documented[strings.SplitAfter(quotedIn(row[0])[0], "/")[0]] = row[1]
	}
	for _, n := range notes.Declared() {
		declared[n.Name] = string(n.IfCorrupt)
	}
	assert.Equal(t, declared, documented, "the table of notes in docs/internals/FORMAT.md differs from the calls of notes.Declare")
}
