package main

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestMain lets the test binary also act as crashimg, as a workload and as a verifier.
func TestMain(m *testing.M) {
	switch os.Args[min(1, len(os.Args)-1)] {
	case "record", "check", "kill":
		main()
	case "workload":
		runWorkload(os.Args[2])
	case "verifier":
		runVerifier(os.Args[2])
	default:
		m.Run()
	}
}

// The test database is a header followed by events, one sector each. An append adds two events.
const sector = 512

var header = bytes.Repeat([]byte{0xff}, sector)

func event(seq int) []byte { return bytes.Repeat([]byte{byte(seq)}, sector) }

// runWorkload writes a new database. It is crash-safe unless bug names a deliberate fault.
func runWorkload(bug string) {
	name := "game.db.new"
	if bug == "non-atomic-create" {
		name = "game.db"
	}
	f, err := os.Create(name)
	must(err)
	_, err = f.Write(header)
	must(err)
	must(f.Sync())
	if name != "game.db" {
		must(os.Rename(name, "game.db"))
	}
	if bug != "no-directory-sync" {
		dir, err := os.Open(".")
		must(err)
		must(dir.Sync())
	}
	for seq := 1; seq < 12; seq += 2 {
		fmt.Printf("BEGIN game %d %d\n", seq, seq+1)
		if bug != "no-write" {
			_, err := f.Write(append(event(seq), event(seq+1)...))
			must(err)
		}
		if bug == "early-ack" {
			fmt.Printf("ACK game %d\n", seq+1)
		}
		if bug != "no-sync" {
			must(f.Sync())
		}
		fmt.Printf("ACK game %d\n", seq+1)
	}
}

// runVerifier recovers each database. It discards an incomplete append, unless bug is "torn-append".
func runVerifier(bug string) {
	for paths := bufio.NewScanner(os.Stdin); paths.Scan(); {
		data, err := os.ReadFile(paths.Text())
		data, ok := bytes.CutPrefix(data, header)
		if err == nil && !ok {
			fmt.Println("BAD invalid header")
			continue
		}
		seq := 0
		for bytes.HasPrefix(data[seq*sector:], event(seq+1)) {
			seq++
		}
		if bug != "torn-append" {
			seq -= seq % 2
		}
		fmt.Printf("HAVE game %d\nOK\n", seq)
	}
}

// crashimg runs the command, and checks its exit status and that its output contains want.
func crashimg(t *testing.T, status int, want string, args ...string) {
	t.Helper()
	cmd := exec.Command(self(t), args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != status || !strings.Contains(string(out), want) {
		t.Fatalf("crashimg %s: %v; want status %d and %q in the output:\n%s", args[0], err, status, want, out)
	}
}

func self(t *testing.T) string {
	t.Helper()
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func TestCheck_FindsFaults(t *testing.T) {
	if exec.Command("strace", "-f", "-o", os.DevNull, "true").Run() != nil {
		t.Skip("strace is missing or may not trace here")
	}
	for _, c := range []struct {
		bug    string
		status int
		want   string
	}{
		{"none", 0, "PASS"},
		{"early-ack", 1, "LOST"},
		{"no-sync", 1, "LOST"},
		{"no-directory-sync", 1, "LOST"},
		{"non-atomic-create", 1, "BAD invalid header"},
		{"torn-append", 1, "TORN"},
	} {
		t.Run(c.bug, func(t *testing.T) {
			dir := t.TempDir()
			file := filepath.Join(dir, "trace")
			crashimg(t, 0, "6 appends", "record", "-dir", filepath.Join(dir, "run"), "-trace", file,
				"--", self(t), "workload", c.bug)
			crashimg(t, c.status, c.want, "check", "-trace", file, "-timeout", "1m",
				"-verify", self(t)+" verifier "+c.bug)
		})
	}
}

func TestKill_FindsLostEvents(t *testing.T) {
	// On a busy host, the workload can be killed before it acknowledges anything.
	for range 20 {
		out, err := exec.Command(self(t), "kill", "-dir", t.TempDir(), "-rounds", "5", "-timeout", "1m",
			"-verify", self(t)+" verifier none", "--", self(t), "workload", "no-write").CombinedOutput()
		if bytes.Contains(out, []byte(" 0 acknowledgements")) {
			continue
		}
		if err == nil || !bytes.Contains(out, []byte("LOST")) {
			t.Fatalf("crashimg kill: %v; want a failure with LOST in the output:\n%s", err, out)
		}
		return
	}
	t.Skip("the workload was always killed before it acknowledged anything")
}
