package swarm

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/run/budget"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// Thresholds are fixed when a process starts, so a plan that lowers some is played by a child
// process. The processes that it starts in order to kill them inherit its thresholds.

// planVariable is the environment variable that holds the path of such a child's sentPlan.
const planVariable = "SAVEPOINT_SWARM_PLAN"

// A sentPlan is a plan with its environment, as a child process reads it.
type sentPlan struct {
	Seed      uint64
	On        featureSet
	Ops       []op
	Address   string
	WaitLimit time.Duration
}

// A sentOutcome is the child's answer, which replaces the sentPlan in its file.
type sentOutcome struct {
	Failure *failure
	Trace   []string
	Used    featureSet
	Ops     int
}

// drawThresholds lowers about half of the thresholds, either as far as possible or a little less.
// Each has a random source of its own, like a feature.
func drawThresholds(seed uint64, on featureSet) threshold.Values {
	lowered := threshold.Values{}
	for _, t := range threshold.All() {
		switch rng := sourceFor(seed, t.Name); rng.IntN(4) {
		case 0:
			lowered[t.Name] = t.Lowest
		case 1:
			lowered[t.Name] = min(t.Normal, t.Lowest+1+rng.Int64N(4*t.Lowest+1))
		}
	}
	if on["backupshare"] {
		lowered["budget.largestShare"] = 64 << 10
	}
	lowered[restThreshold] = restMillis // No run pauses for long enough otherwise.
	return lowered
}

const (
	restThreshold = "savepoint.restMillis"
	restMillis    = 2
)

// maybeRest sometimes waits before an operation, until the cached games rest.
func (w *world) maybeRest() {
	if isLowered(restThreshold) && sourceFor(w.opSeed, "maybe rest").IntN(3) == 0 {
		time.Sleep(2 * restMillis * time.Millisecond)
	}
}

// dropsDigests reports whether this process keeps so few digests of evicted games that it may drop
// some. A later run then finds replays that nothing confirms, although there was no crash.
func dropsDigests() bool { return isLowered("savepoint.maxLate") }

// isLowered reports whether this process has a lower value for a threshold.
func isLowered(name string) bool {
	return strings.Contains(os.Getenv(threshold.Variable), name+"=")
}

// describeThresholds returns a line for the report of a failure, or "" if none are lowered.
func (p plan) describeThresholds() string {
	if !p.on["thresholds"] {
		return ""
	}
	return fmt.Sprintf("thresholds: %v\n", p.lowered)
}

// playLowered plays the plan in a child process that has the plan's thresholds.
func (p plan) playLowered(env environment) outcome {
	got, err := p.send(env)
	if err != nil {
		return outcome{plan: p, failure: &failure{"the process crashes", err.Error()}, trace: []string{""}}
	}
	return outcome{plan: p, failure: got.Failure, trace: got.Trace, used: got.Used, ops: got.Ops}
}

func (p plan) send(env environment) (got sentOutcome, err error) {
	dir, err := scratchDir()
	if err != nil {
		return got, err
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "plan")
	if err := writeJSON(path, sentPlan{p.seed, p.on, p.ops, env.address, env.waitLimit}); err != nil {
		return got, err
	}
	// The child needs no time limit, because it detects a run that hangs.
	out, err := env.runAgain(ctx, planVariable+"="+path, threshold.Variable+"="+p.lowered.String())
	if err != nil || !bytes.HasPrefix(out, []byte("PASS")) { // The library must print nothing.
		return got, fmt.Errorf("%v\n%.8000s", err, out)
	}
	err = readJSON(path, &got)
	return got, err
}

// runPlan is the main function of a child process that plays a plan.
func runPlan(path, test string, e *Engine) {
	var sent sentPlan
	if err := readJSON(path, &sent); err != nil {
		panic(err)
	}
	if isLowered("budget.largestShare") { // Play beside a stalled database that fills the shares.
		debug.SetMemoryLimit(1 << 40)
		for _, share := range []*budget.Share{budget.Cache, budget.Memtable, budget.Queue, budget.ReadAhead, budget.Backup} {
			share.Claim().Hold(1 << 20)
		}
	}
	env := environment{test: test, engine: e, address: sent.Address, waitLimit: sent.WaitLimit}
	o := plan{seed: sent.Seed, on: sent.On, ops: sent.Ops}.playHere(env)
	if o.used != nil && os.Getenv(threshold.Variable) != "" {
		o.used["thresholds"] = true
	}
	if err := writeJSON(path, sentOutcome{o.failure, o.trace, o.used, o.ops}); err != nil {
		panic(err)
	}
}

func writeJSON(path string, v any) error {
	b, err := json.Marshal(v)
	return errors.Join(err, os.WriteFile(path, b, 0o600))
}

func readJSON(path string, v any) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}
