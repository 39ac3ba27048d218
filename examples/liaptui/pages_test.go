package main

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/savepointtest"
)

// notRun lists the commands in the manual that TestPages does not run, each with the reason and the
// test that covers it.
var notRun = []struct{ command, why string }{
	{`^(mkdir cards |go get |go install |go run \.$)`, "needs a module proxy: make installable installs the same from one"},
	{`^(go mod edit -replace \S+=DIR|go mod tidy( -go=\S+)?|go get)$`, "changes the go.mod of the reader's own module"},
	{`^go test( \./\.\.\.)?$`, "is the first step of CI"},
	{`^make `, "is a step of CI, a longer form of one, or changes the tree; TestDocs_Names finds the target"},
	{`^((SAVEPOINT|CRASHLOAD)_\w+=\S+ )+go test `, "is a long test, which CI runs at a smaller size; only make long runs the one for etcd"},
	{`go test .*-bench|go run (-C bench/extended )?\./cmd/(arena|compare|tables)`, "measures for minutes: make bench-short and make long run it briefly"},
	{`^(go build -C bench/extended .*/soak$|systemd-run )`, "plays for ten minutes, and needs systemd for the memory limit: TestRun of bench/extended/cmd/soak plays briefly"},
	{`liaptui -http \S+$`, "serves until it is stopped: TestRun_Page"},
	{`^savepoint (page \S+|tail \S+ -f)$`, "serves or follows until it is stopped: TestPage and TestLive_Tail of package cli"},
	{`^(docker run |go build -o cluster )|\./cluster `, "needs PostgreSQL: TestCluster_Kill and TestCluster_Operate of examples/cluster"},
	{`^go run \. ls dice\.db$`, "belongs to the module examples/websocket, whose TestDeploy runs that binary's commands"},
	{`^SAVEPOINT_UPDATE=1 go test$`, "belongs to the module examples/websocket, and rewrites the golden files of its TestKind_Golden"},
	{`GOARCH=\w+ go build -o server \.$`, "belongs to the module examples/websocket: make drill runs the same line of its Dockerfile"},
	{`^(ln -f|mv) server\b|\./server(\.\w+)? `, "needs two releases of the reader's server: TestDeploy of examples/websocket deploys and rolls back its own"},
	{`^(deploy/install\.sh$|dicectl )`, "needs systemd: make drill runs it"},
	{`^containing\(\) |\| containing `, "needs jq: TestErasure_EscapedName of package cli"},
	{`^savepoint query world\.db |^sqlite3 ledger\.db |^(CREATE TABLE|value->>|iif\(|ifnull\(|FROM |SELECT |SQL$)`, "needs sqlite3, and a kind with gold: TestProfiles_Ledger of the root package"},
	{`^go tool savepoint-copy `, "needs PostgreSQL: TestCommand of engine/postgres"},
}

// TestPages runs the commands on all pages of the manual. The commands of one page share a
// directory, which has a link to the examples. If the page shows a command's output, the test
// compares it, except for what mask replaces. Other commands must succeed. If the variable named by
// savepointtest.UpdateVariable is set, output that differs is written to the page.
func TestPages(t *testing.T) {
	long.Sweep(t)
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	programs := t.TempDir()
	for _, page := range manualPages(t, root) {
		t.Run(page, func(t *testing.T) {
			text, err := os.ReadFile(filepath.Join(root, page))
			require.NoError(t, err)
			s := &pageShell{script: script{t: t, dir: t.TempDir()}, root: root, programs: programs}
			t.Chdir(s.dir)
			require.NoError(t, os.Symlink(filepath.Join(root, "examples"), "examples"))
			now := string(text)
			for _, c := range pageCommands(now) {
				if got := s.check(c); got != c.output {
					now = strings.Replace(now, "$ "+c.line+"\n"+c.output, "$ "+c.line+"\n"+got, 1)
				}
			}
			if now != string(text) {
				require.NoError(t, os.WriteFile(filepath.Join(root, page), []byte(now), 0o666))
			}
		})
	}
}

func manualPages(t *testing.T, root string) (pages []string) {
	for _, pattern := range []string{"*.md", "*/*.md", "*/*/*.md"} {
		found, err := fs.Glob(os.DirFS(root), pattern)
		require.NoError(t, err)
		pages = append(pages, found...)
	}
	require.Contains(t, pages, "docs/cli.md")
	// TestTutorial in tests/tutorial runs the tutorial's commands.
	return slices.DeleteFunc(pages, func(page string) bool {
		return strings.HasPrefix(page, "bin/") || strings.HasPrefix(page, ".github/") || page == "docs/TUTORIAL.md"
	})
}

// pageCommand is a command on a page of the manual. If shown is set, the page includes its output.
type pageCommand struct {
	line, output string
	shown        bool
}

var (
	codeInText  = regexp.MustCompile("`([^`]+)`|(?m)^ {4}(\\S.*)")
	commandLike = regexp.MustCompile(`^(\w+=\S+ )*(savepoint|liaptui|go|make|cd) `)
)

// pageCommands returns the commands in a page's code blocks, followed by those in its text, which
// may use files that the former created. A block contains commands unless its language is not sh or
// it is quoted from a file. Only a command that starts with "$ " is followed by output.
func pageCommands(page string) []pageCommand {
	var blocks, inText []pageCommand
	parts := strings.Split(page, "```") // text and code alternate
	for i, part := range parts {
		language, code, _ := strings.Cut(part, "\n")
		switch {
		case i%2 == 0:
			for _, m := range codeInText.FindAllStringSubmatch(part, -1) {
				if line := strings.Join(strings.Fields(m[1]+m[2]), " "); commandLike.MatchString(line) {
					inText = append(inText, pageCommand{line: line})
				}
			}
		case strings.HasPrefix(code, "$ "):
			for line := range strings.Lines(code) {
				if command, ok := strings.CutPrefix(line, "$ "); ok {
					blocks = append(blocks, pageCommand{line: strings.TrimSpace(command), shown: true})
				} else {
					blocks[len(blocks)-1].output += line
				}
			}
		case language == "sh" || (language == "" && !strings.HasSuffix(parts[i-1], "-->\n")):
			for line := range strings.Lines(code) {
				if line = strings.TrimSpace(line); line != "" {
					blocks = append(blocks, pageCommand{line: line})
				}
			}
		}
	}
	return append(blocks, inText...)
}

func TestPageCommands(t *testing.T) {
	page := "Run `savepoint ls\na.db`, not `Load`.\n```\n$ one\n1\n$ two\n```\n```sh\nthree\n```\n```\nfour\n```\n" +
		"```go\ngo f()\n```\n<!-- from: a.go A.Output -->\n```\nprinted\n```\n\n    A=1 go vet\n"
	assert.Equal(t, []pageCommand{
		{"one", "1\n", true}, {"two", "", true}, {line: "three"}, {line: "four"}, {line: "savepoint ls a.db"}, {line: "A=1 go vet"},
	}, pageCommands(page))
}

// pageShell runs the commands of one page.
type pageShell struct {
	script
	root     string // the repository's root directory
	programs string // the directory of the built examples
}

// mention matches a subcommand or flags that the text only names, without a file to work on.
var mention = regexp.MustCompile(`^((?:savepoint|liaptui)(?: [a-z]+)*)((?: -[a-z-]+)*)$`)

// check runs a command, and returns the output that the page should show.
func (s *pageShell) check(c pageCommand) string {
	for _, n := range notRun {
		if regexp.MustCompile(n.command).MatchString(c.line) {
			s.t.Logf("not run: %s: it %s", c.line, n.why)
			assert.Empty(s.t, c.output, "%s is not run, so nothing compares its output", c.line)
			return c.output
		}
	}
	s.t.Log("$", c.line)
	got, ok := s.shell(c.line)
	m := mention.FindStringSubmatch(c.line)
	switch {
	case !c.shown && !ok && m != nil:
		help, ok := s.shell(m[1] + " -help 2>&1")
		assert.True(s.t, ok, "%s: %s", c.line, help)
		assert.Subset(s.t, strings.Fields(help), strings.Fields(m[2]), c.line)
	case c.output == "" && !ok:
		assert.Fail(s.t, "the command fails", "$ %s\n%s", c.line, got)
	case !c.shown || mask(c.output, s.dir) == mask(got, s.dir):
	case os.Getenv(savepointtest.UpdateVariable) != "":
		return got
	default:
		assert.Equal(s.t, mask(c.output, s.dir), mask(got, s.dir), "$ %s\n%s=1 writes the page again", c.line, savepointtest.UpdateVariable)
	}
	return c.output
}

// ourCommands lets a shell run the two commands through the test binary. It runs go in the
// repository, but runs examples in the page's directory, and rejects commands that write files.
const ourCommands = `
liaptui() { ` + childEnv + `=main "$SELF" "$@"; }
savepoint() { ` + childEnv + `=savepoint "$SELF" "$@"; }
go() {
	case "$1 $2" in
	"run ./examples/liaptui") shift 2; liaptui "$@" ;;
	run*)
		program=$PROGRAMS/${2##*/}
		[ -x "$program" ] || command go build -C "$ROOT" -ldflags='-s -w' -o "$program" "$2"
		shift 2; "$program" "$@" ;;
	build*|get*|install*|mod*) echo "go $1 would write outside the page's directory: list it in notRun" >&2; return 1 ;;
	*) command go -C "$ROOT" "$@" ;;
	esac
}
`

// shell runs a command line, and returns its output and whether it succeeded. Standard error is
// included only after a failure, because a slow run prints its progress there. A subcommand that
// needs no shell features runs in this process, which is faster.
func (s *pageShell) shell(line string) (printed string, ok bool) {
	var out, errs bytes.Buffer
	args := strings.Fields(line)
	switch plain := !strings.ContainsAny(line, `'"|<>&;$*#`); {
	case args[0] == "export" && plain:
		name, value, _ := strings.Cut(args[1], "=")
		s.t.Setenv(name, value)
		ok = true
	case (args[0] == "savepoint" || args[0] == "liaptui") && !strings.HasPrefix(args[1], "-") && plain:
		ok = s.call(args, &out, &errs) == 0
	default:
		self, err := os.Executable()
		require.NoError(s.t, err)
		cmd := exec.Command("bash", "-c", ourCommands+line)
		cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "SELF="+self, "ROOT="+s.root, "PROGRAMS="+s.programs), &out, &errs
		ok = cmd.Run() == nil
	}
	if !ok {
		out.Write(errs.Bytes())
	}
	return out.String(), ok
}
