package measure

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"

	"github.com/liap-tui/savepoint/bench/extended/peer"
)

// childVariable is the environment variable that passes a childJob, as JSON.
const childVariable = "SAVEPOINT_BENCH_CHILD"

// A childJob is what a child process of Serve does. The child prints its result as JSON, and keeps
// running until it is killed.
type childJob struct {
	Peer    string
	Dir     string
	Load    Ordinary
	Restart bool // measure the start instead of the load
}

// runAndKill runs the job in another process of this program, and kills that when it has reported.
func (j childJob) runAndKill(ctx context.Context) (r Served, err error) {
	self, err := os.Executable()
	if err != nil {
		return r, err
	}
	text, err := json.Marshal(j)
	if err != nil {
		return r, err
	}
	child := exec.CommandContext(ctx, self)
	child.Env = append(os.Environ(), childVariable+"="+string(text))
	child.Stderr = os.Stderr
	if _, err := child.StdinPipe(); err != nil { // The child exits when this process closes it.
		return r, err
	}
	out, err := child.StdoutPipe()
	if err != nil {
		return r, err
	}
	if err := child.Start(); err != nil {
		return r, err
	}
	err = json.NewDecoder(out).Decode(&r)
	_ = child.Process.Kill()
	ended := child.Wait()
	if err != nil {
		return r, fmt.Errorf("the server ended without a result (%v): %w", ended, err)
	}
	return r, nil
}

// ServeIfChild runs a server and never returns if Serve has started this process, and otherwise
// does nothing. Call it at the start of main or TestMain.
func ServeIfChild() {
	text := os.Getenv(childVariable)
	if text == "" {
		return
	}
	go func() {
		if err := runChild(text); err != nil {
			fmt.Fprintln(os.Stderr, "server:", err)
			os.Exit(1)
		}
	}()
	_, _ = io.Copy(io.Discard, os.Stdin) // until the parent is gone
	os.Exit(1)
}

func runChild(text string) error {
	var j childJob
	if err := json.Unmarshal([]byte(text), &j); err != nil {
		return fmt.Errorf("%s: %w", childVariable, err)
	}
	servers := peer.Servers()
	i := slices.IndexFunc(servers, func(p peer.Peer) bool { return p.Name == j.Peer })
	if i < 0 {
		return fmt.Errorf("%s: unknown server %q", childVariable, j.Peer)
	}
	report := func(r Served) error { return json.NewEncoder(os.Stdout).Encode(r) }
	if !j.Restart {
		return playUntilKilled(servers[i], j.Dir, j.Load, report)
	}
	r, err := measureStart(servers[i], j.Dir)
	if err != nil {
		return err
	}
	return report(r)
}
