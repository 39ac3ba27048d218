package main

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/tools/crashimg/trace"
)

// A verifier is a child process that opens database files and reports their contents. It is
// started on first use, and restarted if it exits.
type verifier struct {
	argv    []string
	timeout time.Duration

	cmd    *exec.Cmd
	stdin  io.WriteCloser
	stdout *bufio.Scanner
	stderr *prefixWriter
}

// A prefixWriter keeps the beginning of its input and discards the rest.
type prefixWriter struct{ data []byte }

func (w *prefixWriter) Write(p []byte) (int, error) {
	if len(w.data) < 4096 {
		w.data = append(w.data, p...)
	}
	return len(p), nil
}

func (v *verifier) start() {
	v.cmd = exec.Command(v.argv[0], v.argv[1:]...)
	stdin, err := v.cmd.StdinPipe()
	must(err)
	stdout, err := v.cmd.StdoutPipe()
	must(err)
	v.stdin, v.stdout, v.stderr = stdin, bufio.NewScanner(stdout), &prefixWriter{}
	v.stdout.Buffer(nil, 1<<20)
	v.cmd.Stderr = v.stderr
	must(v.cmd.Start())
}

func (v *verifier) stop() {
	if v.cmd != nil {
		v.stdin.Close()
		v.cmd.Wait()
	}
}

// verify returns the latest sequence number of each machine in the file. If the verifier rejects
// the file, exits or times out, failure describes what happened.
func (v *verifier) verify(path string) (have map[string]uint64, failure string) {
	if v.cmd == nil {
		v.start()
	}
	have = map[string]uint64{}
	fmt.Fprintln(v.stdin, path)
	process := v.cmd.Process
	timer := time.AfterFunc(v.timeout, func() { process.Kill() })
	defer timer.Stop()
	for v.stdout.Scan() {
		switch line := v.stdout.Text(); {
		case line == "OK":
			return have, ""
		case strings.HasPrefix(line, "BAD"):
			return have, line
		case strings.HasPrefix(line, "HAVE "):
			if f := strings.Fields(line); len(f) == 3 {
				have[f[1]], _ = strconv.ParseUint(f[2], 10, 64)
			}
		}
	}
	err := v.cmd.Wait()
	v.cmd = nil
	lines := strings.SplitN(string(v.stderr.data), "\n", 4)
	return have, fmt.Sprintf("DIED %v %.200s", err, strings.Join(lines[:min(3, len(lines))], " | "))
}

// compare checks the contents of a file against the appends that were started and acknowledged.
// It describes the first violation that it finds, or returns "" if there is none.
func compare(have, acked map[string]uint64, begun map[string][]trace.Event) string {
	for machine, seq := range acked {
		if have[machine] < seq {
			return fmt.Sprintf("LOST machine %s: acknowledged %d, found %d", machine, seq, have[machine])
		}
	}
	for machine, seq := range have {
		var issued uint64
		atBoundary := false
		for _, b := range begun[machine] {
			issued = max(issued, b.Hi)
			atBoundary = atBoundary || seq == b.Hi || seq+1 == b.Lo
		}
		if seq > issued && issued > 0 {
			return fmt.Sprintf("FUTURE machine %s: found %d, issued %d", machine, seq, issued)
		}
		// An unacknowledged append must be either complete or absent.
		if len(begun[machine]) > 0 && seq > acked[machine] && !atBoundary {
			return fmt.Sprintf("TORN machine %s: found %d, inside an append", machine, seq)
		}
	}
	return ""
}
