package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/savepointtest"
)

// script is one run of a file in testdata/script. A line that begins with "$ " is a command. It is
// followed by its standard output, its standard error with "! " before each line, and its exit code
// unless that is 0. Times, sizes and numbers that vary between runs are masked.
//
// The commands are liaptui, savepoint and those in script.builtin. While a server is running, each
// command runs as a separate process with the real main function, as it would for an operator.
// Otherwise it runs in this process, because starting a process takes longer than most commands do.
type script struct {
	t      *testing.T
	dir    string
	server *exec.Cmd
}

// TestScripts runs all scripts and compares their output. If the variable named by
// savepointtest.UpdateVariable is set, it rewrites the files.
func TestScripts(t *testing.T) {
	long.SkipOnWindows(t, "Unix signals and the admin socket")
	files, err := filepath.Glob("testdata/script/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".txt")
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "look" || name == "change" || os.Getenv(savepointtest.UpdateVariable) != "")
			file, err := filepath.Abs(file)
			require.NoError(t, err)
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			s := &script{t: t, dir: t.TempDir()}
			t.Chdir(s.dir)
			defer s.stop(syscall.SIGKILL)
			var out strings.Builder
			for line := range strings.Lines(string(text)) {
				switch command, ok := strings.CutPrefix(line, "$ "); {
				case ok:
					out.WriteString(line + mask(s.run(strings.Fields(command)), s.dir))
				case strings.HasPrefix(line, "# "):
					out.WriteString(line)
				}
			}
			if os.Getenv(savepointtest.UpdateVariable) != "" {
				require.NoError(t, os.WriteFile(file, []byte(out.String()), 0o666))
				return
			}
			assert.Equal(t, string(text), out.String(), "look at the difference; %s=1 writes the file again", savepointtest.UpdateVariable)
		})
	}
}

// run runs a command, and returns what it printed.
func (s *script) run(args []string) string {
	if s.builtin(args) {
		return ""
	}
	to := slices.Index(args, ">")
	if to < 0 {
		to = len(args)
	}
	var out, errs bytes.Buffer
	code := s.call(args[:to], &out, &errs)
	if to < len(args) {
		require.NoError(s.t, os.WriteFile(filepath.Join(s.dir, args[to+1]), out.Bytes(), 0o600))
		out.Reset()
	}
	for line := range strings.Lines(errs.String()) {
		out.WriteString("! " + line)
	}
	if code != 0 {
		fmt.Fprintf(&out, "[exit %d]\n", code)
	}
	return out.String()
}

// call runs one of the two commands, and returns its exit code.
func (s *script) call(args []string, out, errs io.Writer) int {
	if s.server == nil {
		options := []cli.Option{cli.Name(args[0])}
		if args[0] == "liaptui" {
			options = append(options, cli.Kind(stored.Kind()))
		}
		return cli.Run(s.t.Context(), args[1:], strings.NewReader(""), out, errs, options...)
	}
	cmd := s.command(args)
	cmd.Stdout, cmd.Stderr = out, errs
	err := cmd.Run()
	code := cmd.ProcessState.ExitCode()
	require.True(s.t, err == nil || code > 0, "%v: %v", args, err)
	return code
}

// command returns a process with one of the two main functions.
func (s *script) command(args []string) *exec.Cmd {
	self, err := os.Executable()
	require.NoError(s.t, err)
	cmd := exec.Command(self, args[1:]...)
	cmd.Args[0], cmd.Dir = args[0], s.dir
	cmd.Env = append(os.Environ(), childEnv+"="+map[string]string{"liaptui": "main", "savepoint": "savepoint"}[args[0]])
	return cmd
}

// builtin runs args if it is one of the script's helper commands, and reports whether it is.
func (s *script) builtin(args []string) bool {
	t, path := s.t, func(i int) string { return filepath.Join(s.dir, args[i]) }
	switch args[0] {
	case "cp":
		b, err := os.ReadFile(path(1))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(path(2), b, 0o600))
	case "same": // compares two exports
		a, err := os.ReadFile(path(1))
		require.NoError(t, err)
		b, err := os.ReadFile(path(2))
		require.NoError(t, err)
		pos := regexp.MustCompile(`"pos":\d+,`) // Machines that were played concurrently are imported sequentially.
		require.Equal(t, pos.ReplaceAllString(string(a), ""), pos.ReplaceAllString(string(b), ""))
	case "zero": // zeroes both meta pages of a file (its first two pages), or only the newer one
		b, err := os.ReadFile(path(1))
		require.NoError(t, err)
		const page, transaction = 4096, 64
		if args[2] == "both" {
			clear(b[:2*page])
		} else if newer := binary.NativeEndian.Uint64(b[transaction:]) > binary.NativeEndian.Uint64(b[page+transaction:]); newer {
			clear(b[:page])
		} else {
			clear(b[page : 2*page])
		}
		require.NoError(t, os.WriteFile(path(1), b, 0o600))
	case "spoil": // overwrites every occurrence of a string in a file
		b, err := os.ReadFile(path(1))
		require.NoError(t, err)
		require.Contains(t, string(b), args[2])
		require.NoError(t, os.WriteFile(path(1), bytes.ReplaceAll(b, []byte(args[2]), bytes.Repeat([]byte("?"), len(args[2]))), 0o600))
	case "play": // bots play two games at one table, and exit
		plays(t, "-db", args[1], "-tables", "1", "-games", "2")
	case "rooms": // two rooms whose states are documents, with a continuous backup
		s.rooms(path(1), path(2))
	case "serve": // bots play in the background
		s.server = s.command([]string{"liaptui", "-db", args[1], "-tables", "1", "-games", "0"})
		require.NoError(t, s.server.Start())
		require.Eventually(t, func() bool {
			c, err := net.Dial("unix", args[1]+".admin") // A command that found no server would open the file itself, locking the server out.
			if err != nil {
				return false
			}
			return assert.NoError(t, c.Close()) && cli.Run(t.Context(), []string{"show", args[1], "t0001-g0001", "-at", "100"}, nil, io.Discard, io.Discard) == 0
		}, time.Minute, 10*time.Millisecond)
	case "stop":
		s.stop(syscall.SIGTERM)
	case "kill":
		s.stop(syscall.SIGKILL)
	default:
		require.Contains(t, []string{"liaptui", "savepoint"}, args[0])
		return false
	}
	return true
}

// rooms writes a file of documents, using a deterministic clock.
func (s *script) rooms(file, backups string) {
	require.NoError(s.t, os.MkdirAll(backups, 0o777))
	now, seconds := time.Date(2026, 12, 21, 8, 0, 0, 0, time.UTC), atomic.Int64{}
	o := savepoint.Options{Now: func() time.Time { return now.Add(time.Duration(seconds.Add(1)) * time.Second) }}
	o.Backup.Directory = backups
	db, err := savepoint.Open(file, &o)
	require.NoError(s.t, err)
	rooms, err := savepoint.Register(db, document.Kind("room"))
	require.NoError(s.t, err)
	require.Eventually(s.t, func() bool { return db.Stats().Continuous.Copies > 0 }, time.Minute, time.Millisecond)
	for _, e := range []savepoint.Event[savepoint.Doc]{
		document.Transition{Action: "open", To: "waiting", Update: map[string]any{"seats": 4, "since": now, "hands": map[int]any{1: "7H"}}},
		document.Update{Set: map[string]any{"price": 2.0, "words": []byte("hello")}},
		document.Transition{Action: "deal", From: "waiting", To: "turn"},
	} {
		for _, id := range []string{"a", "b"} {
			_, err := rooms.Append(s.t.Context(), id, e, savepoint.By("ann"))
			require.NoError(s.t, err)
		}
	}
	require.NoError(s.t, db.Close())
}

func (s *script) stop(how syscall.Signal) {
	if s.server == nil {
		return
	}
	require.NoError(s.t, s.server.Process.Signal(how))
	_ = s.server.Wait() // Wait returns an error for a killed process.
	s.server = nil
}

var masks = []struct {
	what *regexp.Regexp
	by   string
}{
	{regexp.MustCompile(`liaptui\.test\b`), "liaptui"}, // the name of the test binary, when a shell runs it
	{regexp.MustCompile(`-if [0-9a-f]{12}`), "-if CHECKSUM"},
	{regexp.MustCompile(` \([0-9]+ \w+ ago\)`), ""},
	{regexp.MustCompile(`\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d(\.\d+)?Z?`), "TIME"},
	{regexp.MustCompile(`\d{4}-\d\d-\d\d`), "DATE"},
	{regexp.MustCompile(`\d\d:\d\d:\d\d\.\d+`), "TIME"},
	{regexp.MustCompile(`\b[0-9.]+(m[0-9.]+)?(ns|µs|ms|s)\b`), "TOOK"},
	{regexp.MustCompile(`\b[0-9.,]+ (bytes?|KiB|MiB|GiB)\b`), "SIZE"},
	{regexp.MustCompile(`\b[0-9a-f]{16,32}\b`), "ID"},
	{regexp.MustCompile(`(pid |groups |transaction )\d+`), "${1}N"},
	{regexp.MustCompile(`\d{6}-ID`), "GENERATION"},
	{regexp.MustCompile(`\(devel\)|v\d+\.\d+\.\d+[-+.\w]*`), "VERSION"},
	{regexp.MustCompile(`(checksum |says )[0-9a-f]{8}\b`), "${1}SUM"},
	{regexp.MustCompile(`\d+ (chunk|segment)s?\b`), "N ${1}s"}, // The previous process may have exited while storing one.
	{regexp.MustCompile(`"(Bytes|Took|Paused)": \d+`), `"$1": N`},
	{regexp.MustCompile(` {2,}`), "  "},
	// How events are grouped depends on the timing of checkpoints, and a full copy may come after
	// the last move.
	{regexp.MustCompile(`[\d,]+ (values|states compared|snapshots)s?\b`), "N $1"},
	{regexp.MustCompile(`\d+ full cop(y|ies)\b`), "N full copies"},
	{regexp.MustCompile(`(?m)^(\w+|  \d)  [\d,]+  SIZE`), "$1  N  SIZE"},
	{regexp.MustCompile(`(?m)^\(preallocated\)  SIZE\n`), ""},                    // on some file systems
	{regexp.MustCompile(`(?m)^! savepoint: the position index is lost.*\n`), ""}, // in some runs of a salvage without meta pages
	{regexp.MustCompile(`(?m)^(GENERATION  TIME  \d+  full copy|a full copy is in progress.*)\n`), ""},
}

// mask replaces what differs from run to run.
func mask(text, dir string) string {
	text = strings.ReplaceAll(text, dir+string(filepath.Separator), "")
	for _, m := range masks {
		text = m.what.ReplaceAllString(text, m.by)
	}
	return text
}

// TestScripts_Verbs checks that every subcommand is run by some script.
func TestScripts_Verbs(t *testing.T) {
	files, err := filepath.Glob("testdata/script/*.txt")
	require.NoError(t, err)
	var all strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		all.Write(text)
	}
	s := &script{t: t, dir: t.TempDir()}
	verbs := regexp.MustCompile(`(?m)^  ([a-z]+(?: [a-z]+)?)  `).FindAllStringSubmatch(s.run([]string{"savepoint", "help"}), -1)
	assert.Greater(t, len(verbs), 25)
	for _, v := range verbs {
		assert.Regexp(t, `(?m)^\$ (savepoint|liaptui) `+v[1]+`\b`, all.String())
	}
}
