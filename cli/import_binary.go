package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/liap-tui/savepoint/cli/internal/term"
)

// rejectBinary returns an error that explains how to convert the input, if it is an SQLite
// database, a spreadsheet or a compressed file.
func rejectBinary(c *call, in *bufio.Reader, mapPath string) error {
	const sqlite = "SQLite format 3\x00"
	head, _ := in.Peek(len(sqlite)) // the reader of the lines reports errors
	switch {
	case string(head) == sqlite:
		path := c.arg(1)
		if path == "" || path == "-" {
			path = "old.db"
		}
		c.note("the input is an SQLite database. Import one of its tables as CSV, with your names for the table (events) and for the column that orders it (rowid):")
		// Print the command directly: errors and notes are wrapped on a terminal, which would break
		// it. The command uses a file rather than a pipe, because import checks a file before it
		// stores anything.
		fmt.Fprintf(c.stderr, "  sqlite3 -csv -header %s 'SELECT * FROM events ORDER BY rowid' > %[2]s && %s import %s %[2]s -map %[5]s\n",
			shellWord(path), shellWord(path+".csv"), c.name, shellWord(c.arg(0)), shellWord(cmp.Or(mapPath, "mapping.json")))
		return errors.New("nothing was imported")
	case bytes.HasPrefix(head, []byte("PK\x03\x04")), bytes.HasPrefix(head, []byte("\xD0\xCF\x11\xE0")):
		return errors.New("the input is a spreadsheet or a ZIP archive: save the sheet as CSV in UTF-8, or unpack the archive")
	case bytes.HasPrefix(head, []byte("\x1F\x8B")):
		return errors.New("the input is compressed: pipe it through gzip -dc")
	}
	return nil
}

var safeInShell = regexp.MustCompile(`^[\w./:@%+=,-]+$`)

// shellWord quotes an argument for a POSIX shell if necessary.
func shellWord(arg string) string {
	if safeInShell.MatchString(arg) {
		return arg
	}
	return "'" + strings.ReplaceAll(term.Printable(arg), "'", `'\''`) + "'"
}
