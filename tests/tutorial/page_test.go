// Package tutorial tests docs/TUTORIAL.md by following it as a reader would.
//
// The paragraph above each code block determines what the test does with the block. Above a Go
// block, it must end with one of the phrases in edits. A sh block lists commands that must succeed.
// A console block is a transcript of commands after "$ ", their output, and "^C" for Ctrl-C. These
// words in the paragraph above it matter:
//
//	terminal N  where the block runs; the default is terminal 2
//	Wait        the command is repeated until it prints the output shown
//	fails:      the command must exit with an error
//	exits       the terminal's process must exit successfully by itself
//
// In output, "..." matches any text, and the process ID 4242 matches any number. Servers and streams
// keep running, and may print other lines between those shown. Other commands must print exactly
// what is shown.
package tutorial

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// examplePID stands for the server's process ID on the page.
const examplePID = "4242"

// A block is a fenced code block of the page.
type block struct {
	heading  string // the heading of its section
	intro    string // the paragraph above it, joined into one line
	language string
	text     string
}

// parse returns the code blocks of a page.
func parse(page string) []block {
	var blocks []block
	var heading string
	parts := strings.Split(page, "```") // Prose and code alternate.
	for i := 1; i < len(parts); i += 2 {
		paragraphs := strings.Split(strings.TrimSpace(parts[i-1]), "\n\n")
		for _, p := range paragraphs {
			if h, ok := strings.CutPrefix(p, "## "); ok {
				heading = h
			}
		}
		intro := strings.ReplaceAll(paragraphs[len(paragraphs)-1], "\n", " ")
		language, text, _ := strings.Cut(parts[i], "\n")
		blocks = append(blocks, block{heading, intro, language, text})
	}
	return blocks
}

// edits lists the phrases that introduce a Go block. The first quoted part of each is a file name.
// The others identify lines of that file, and apply receives their indexes.
var edits = []struct {
	phrase string
	apply  func(lines []string, at []int, code string) []string
}{
	{"(?:Create|Replace all of) `_`(?: with)?", func(_ []string, _ []int, code string) []string {
		return []string{code}
	}},
	{"Add this to the end of `_`", func(lines []string, _ []int, code string) []string {
		return append(lines, "\n", code)
	}},
	{"In `_`, add this below the line that contains `_`", func(lines []string, at []int, code string) []string {
		return slices.Insert(lines, at[0]+1, code)
	}},
	{"In `_`, replace the line that contains `_` with", func(lines []string, at []int, code string) []string {
		return slices.Replace(lines, at[0], at[0]+1, code)
	}},
	{"In `_`, replace the lines from `_` to `_` with", func(lines []string, at []int, code string) []string {
		return slices.Replace(lines, at[0], at[1]+1, code)
	}},
}

// edit applies a Go block to files, which maps names to contents, and returns the name of the file
// that it changed.
func edit(t *testing.T, files map[string]string, b block) string {
	for _, e := range edits {
		m := regexp.MustCompile(strings.ReplaceAll(e.phrase, "_", "([^`]+)") + ":$").FindStringSubmatch(b.intro)
		if m == nil {
			continue
		}
		name := m[1]
		lines := slices.Collect(strings.Lines(files[name]))
		var at []int
		for _, part := range m[2:] {
			require.Equal(t, 1, strings.Count(files[name], part), "%s must contain %q exactly once", name, part)
			at = append(at, slices.IndexFunc(lines, func(line string) bool { return strings.Contains(line, part) }))
		}
		files[name] = strings.Join(e.apply(lines, at, b.text), "")
		return name
	}
	t.Fatalf("the paragraph above a Go block does not say where it goes: %q", b.intro)
	return ""
}

// An entry of a transcript is what the reader types and the output that follows. The input is empty
// for further output of a process that is already running.
type entry struct{ input, output string }

// transcript splits a console block into entries.
func transcript(text string) []entry {
	var entries []entry
	for line := range strings.Lines(text) {
		switch input, isCommand := strings.CutPrefix(line, "$ "); {
		case isCommand || line == "^C\n":
			entries = append(entries, entry{input: strings.TrimSpace(input)})
		case len(entries) == 0:
			entries = append(entries, entry{output: line})
		default:
			entries[len(entries)-1].output += line
		}
	}
	return entries
}

// pattern converts output shown on the page to a regular expression. A line that consists of "..."
// matches any number of lines.
func pattern(shown string) string {
	var re strings.Builder
	inLine := strings.NewReplacer(` \.\.\.`, `\s.*`, `\.\.\.`, `.*`, examplePID, `\d+`)
	for line := range strings.Lines(shown) {
		if line == "...\n" {
			re.WriteString(`(?:.*\n)*`)
		} else {
			re.WriteString(inLine.Replace(regexp.QuoteMeta(line)))
		}
	}
	return re.String()
}
