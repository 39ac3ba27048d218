package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/liap-tui/savepoint/tools/crashimg/trace"
)

// The workload is killed after a random time in this range, in milliseconds.
const minLifetime, maxLifetime = 20, 300

// kill runs the workload repeatedly on one database, kills it at a random time, and verifies the
// file after each round. It reports whether all rounds passed.
func kill(o options) bool {
	emptyDir(o.dir)
	random := rand.New(rand.NewSource(o.seed))
	v := verifier{argv: o.verify, timeout: o.timeout}
	defer v.stop()
	start := time.Now()
	acked := map[string]uint64{}
	failed, acks := 0, 0
	for round := range o.rounds {
		lifetime := time.Duration(minLifetime+random.Intn(maxLifetime+int(o.longer.Milliseconds())-minLifetime+1)) * time.Millisecond
		begun := map[string][]trace.Event{}
		for _, e := range runAndKill(o, lifetime) {
			if e.Kind == trace.Ack {
				acks++
				acked[e.Machine] = max(acked[e.Machine], e.Hi)
			} else {
				begun[e.Machine] = append(begun[e.Machine], e)
			}
		}

		// Verify a copy, so that the next round starts from the file as the kill left it.
		path := filepath.Join(o.dir, "copy.db")
		var have map[string]uint64
		var failure string
		// The file is missing if the workload was killed before it created it.
		if data, err := os.ReadFile(filepath.Join(o.dir, o.db)); !errors.Is(err, fs.ErrNotExist) {
			must(err)
			must(os.WriteFile(path, data, 0o600))
			have, failure = v.verify(path)
		}
		if failure == "" {
			failure = compare(have, acked, begun)
		}
		if failure != "" {
			failed++
			fmt.Printf("round %d: %s\n", round, failure)
		}
		// Events that survived this round must survive all later ones, even if unacknowledged.
		maps.Copy(acked, have)
	}
	fmt.Printf("%d kills in %.1fs, %d acknowledgements, %d failed rounds\n",
		o.rounds, time.Since(start).Seconds(), acks, failed)
	return failed == 0
}

// runAndKill runs the workload for the given time, and returns its Begin and Ack events.
func runAndKill(o options, lifetime time.Duration) []trace.Event {
	var output bytes.Buffer
	cmd := exec.Command(o.workload[0], o.workload[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = o.dir, &output, os.Stderr
	must(cmd.Start())
	timer := time.AfterFunc(lifetime, func() { cmd.Process.Kill() })
	defer timer.Stop()
	cmd.Wait()
	events, _ := trace.ParseLines(output.String())
	return events
}
