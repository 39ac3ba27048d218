//go:build unix

package tutorial

import (
	"go/format"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	_ "github.com/liap-tui/savepoint" // Downloads the modules that the tutorial then uses offline.
	"github.com/liap-tui/savepoint/internal/test/long"
)

// timeout limits each wait. It allows for a build with an empty cache on a busy host.
const timeout = 5 * time.Minute

var (
	terminalName = regexp.MustCompile(`[Tt]erminal (\d)`)
	keepsRunning = regexp.MustCompile(`\./sticks$|^curl -sN `)
)

// TestTutorial applies every edit and runs every command of docs/TUTORIAL.md in an empty folder.
func TestTutorial(t *testing.T) {
	long.Sweep(t)
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	dependOn(t, root)
	page, err := os.ReadFile(filepath.Join(root, "docs", "TUTORIAL.md"))
	require.NoError(t, err)

	r := &reader{t: t, root: root, dir: t.TempDir(), logs: t.TempDir(), env: environment(t), terminals: map[string]*process{}}
	blocks := parse(strings.ReplaceAll(string(page), "localhost:8080", freeAddress(t)))
	require.NotEmpty(t, blocks)
	files := map[string]string{}
	for _, b := range blocks {
		t.Logf("%s: %s", b.heading, b.intro)
		switch b.language {
		case "go":
			name := edit(t, files, b)
			formatted, err := format.Source([]byte(files[name]))
			require.NoError(t, err, name)
			require.Equal(t, string(formatted), files[name], "%s is not formatted", name)
			require.NoError(t, os.WriteFile(filepath.Join(r.dir, name), formatted, 0o666))
		case "sh":
			r.setUp(b)
		case "console":
			r.follow(b)
		default:
			t.Fatalf("cannot test a block in the language %q", b.language)
		}
	}
	for name, p := range r.terminals {
		require.True(t, p.exited(), "the page leaves %s running in terminal %s", p.command, name)
	}
}

// dependOn reads the repository's folders, so that go test does not reuse a cached result after the
// library has changed. It cannot see which files the tutorial's own builds read.
func dependOn(t *testing.T, root string) {
	require.NoError(t, filepath.WalkDir(root, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && (d.Name() == ".git" || d.Name() == "bin") {
			return filepath.SkipDir
		}
		return nil
	}))
}

// environment returns the variables for the page's commands. It keeps them off the network, and
// omits settings such as BACKUP_URL that the server would otherwise inherit.
func environment(t *testing.T) []string {
	var env []string
	inherited := regexp.MustCompile(`^(PATH|HOME|TMPDIR|CC|(GO|CGO_|XDG_)\w+)=`)
	for _, v := range os.Environ() {
		if inherited.MatchString(v) {
			env = append(env, v)
		}
	}
	flags, err := exec.Command("go", "env", "GOFLAGS").Output()
	require.NoError(t, err)
	return append(env, "GOPROXY=off", "GONOPROXY=none", "GOSUMDB=off", "GOWORK=off", "no_proxy=*",
		"GOFLAGS="+strings.TrimSpace(string(flags))+" -mod=mod -buildvcs=false -ldflags=-w") // -w links faster.
}

func freeAddress(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	return l.Addr().String()
}

// A reader follows the page.
type reader struct {
	t         *testing.T
	root      string // the repository
	dir       string // the working directory
	logs      string // the directory for the output of commands
	env       []string
	terminals map[string]*process // the latest server or stream in each terminal
}

// setUp runs the commands of a sh block, and points a new module at this checkout.
func (r *reader) setUp(b block) {
	for line := range strings.Lines(b.text) {
		command := strings.TrimSpace(line)
		if dir, ok := strings.CutPrefix(command, "cd "); ok {
			r.dir = filepath.Join(r.dir, dir)
			continue
		}
		r.run(command, false)
		if strings.HasPrefix(command, "go mod init ") {
			r.run(`go mod edit -replace "github.com/liap-tui/savepoint=$ROOT"`, false)
			r.run(`cp "$ROOT/go.sum" .`, false)
		}
	}
}

// follow reproduces the transcript in a console block.
func (r *reader) follow(b block) {
	terminal := "2"
	if m := terminalName.FindStringSubmatch(b.intro); m != nil {
		terminal = m[1]
	}
	for _, e := range transcript(b.text) {
		p := r.terminals[terminal]
		if e.input == "" || e.input == "^C" {
			require.NotNil(r.t, p, "nothing was started in terminal %s", terminal)
		} else if p != nil {
			r.await(p, "the terminal to be free", p.exited)
		}
		switch {
		case e.input == "":
			r.expect(p, e.output)
			if strings.Contains(b.intro, " exits ") {
				r.finish(p, false)
			}
		case e.input == "^C":
			require.False(r.t, p.exited(), "%s has already exited:\n%s", p.command, p.output())
			require.NoError(r.t, p.signal(syscall.SIGINT))
			r.finish(p, strings.HasPrefix(p.command, "curl ")) // Only the server handles the signal.
		case keepsRunning.MatchString(e.input):
			r.terminals[terminal] = r.start(e.input)
			r.expect(r.terminals[terminal], e.output)
		default:
			r.check(b, e)
		}
	}
}

// check runs a command that ends by itself, and compares its output with the page.
func (r *reader) check(b block, e entry) {
	command := e.input
	if command == "kill -9 "+examplePID {
		command = "kill -9 " + strconv.Itoa(r.terminals["1"].cmd.Process.Pid)
	}
	want := regexp.MustCompile("^" + pattern(e.output) + "$")
	fails := strings.HasSuffix(b.intro, " fails:")
	got := r.run(command, fails)
	if strings.HasPrefix(b.intro, "Wait ") {
		for end := time.Now().Add(timeout); !want.MatchString(got) && time.Now().Before(end); {
			time.Sleep(250 * time.Millisecond)
			got = r.run(command, fails)
		}
	}
	if !want.MatchString(got) {
		r.t.Fatalf("$ %s\nprinted:\n%sbut the page shows:\n%s", command, got, e.output)
	}
}

// run runs a command to its end, and returns its output.
func (r *reader) run(command string, fails bool) string {
	if options, ok := strings.CutPrefix(command, "curl "); ok {
		command = "curl -sS " + options // Without a terminal, curl would print a progress meter.
	}
	p := r.start(command)
	r.finish(p, fails)
	return p.output()
}

// finish waits for a process to exit, and checks its status.
func (r *reader) finish(p *process, fails bool) {
	r.await(p, "it to exit", p.exited)
	require.Equal(r.t, fails, p.err != nil, "$ %s\n%sexit error: %v", p.command, p.output(), p.err)
	r.t.Logf("$ %s\n%s", p.command, p.output())
}

// expect waits until a running process has printed the lines shown, in order.
func (r *reader) expect(p *process, shown string) {
	for line := range strings.Lines(shown) {
		want := regexp.MustCompile("(?m)^" + pattern(line))
		r.await(p, strconv.Quote(line), func() bool {
			at := want.FindStringIndex(p.output()[p.seen:])
			if at != nil {
				p.seen += at[1]
			}
			return at != nil
		})
	}
}

// await polls until done returns true. It fails the test if p exits first or the timeout passes.
func (r *reader) await(p *process, what string, done func() bool) {
	for end := time.Now().Add(timeout); ; time.Sleep(10 * time.Millisecond) {
		lastTry := p.exited() || time.Now().After(end)
		if done() {
			return
		}
		if lastTry {
			r.t.Fatalf("$ %s\n%sgave up waiting for %s", p.command, p.output(), what)
		}
	}
}

// start starts a command in a process group of its own, which is killed when the test ends.
func (r *reader) start(command string) *process {
	out, err := os.CreateTemp(r.logs, "")
	require.NoError(r.t, err)
	defer out.Close()
	script := command
	if keepsRunning.MatchString(command) {
		script = "exec env " + command // The command keeps the shell's process ID.
	}
	cmd := exec.Command("sh", "-c", script)
	cmd.Dir, cmd.Stdout, cmd.Stderr = r.dir, out, out
	cmd.Env = append([]string{"ROOT=" + r.root}, r.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	require.NoError(r.t, cmd.Start())

	p := &process{command: command, cmd: cmd, log: out.Name(), done: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	r.t.Cleanup(func() {
		if !p.exited() {
			_ = p.signal(syscall.SIGKILL) // It fails only if the process has just exited.
			<-p.done
		}
	})
	return p
}

// A process is a command that the reader has started.
type process struct {
	command string
	cmd     *exec.Cmd
	log     string // the file that receives its output
	seen    int    // how many bytes of output expect has consumed
	done    chan struct{}
	err     error // the result of Wait, once done is closed
}

func (p *process) exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (p *process) signal(s syscall.Signal) error { return syscall.Kill(-p.cmd.Process.Pid, s) }

func (p *process) output() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(text)
}
