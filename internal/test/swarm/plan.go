package swarm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/threshold"
)

// A plan is everything that a seed decides.
type plan struct {
	seed    uint64
	on      featureSet
	ops     []op
	lowered threshold.Values // with the feature "thresholds"
}

// An outcome is the result of playing a plan.
type outcome struct {
	plan    plan
	failure *failure // nil if the database and the model agree
	trace   []string // the setup, followed by one line for each step
	used    featureSet
	ops     int
}

func newPlan(seed uint64, on featureSet, length int) plan {
	rng := rand.New(rand.NewPCG(seed, 0))
	var choices []string
	for _, o := range operations {
		if weight := o.weight * (1 + rng.IntN(3)); o.feature == "" || on[o.feature] {
			choices = append(choices, slices.Repeat([]string{o.name}, weight)...)
		}
	}
	p := plan{seed: seed, on: on, lowered: drawThresholds(seed, on)}
	for range length {
		game := name{rng.IntN(maxKinds), randomID(rng)}
		p.ops = append(p.ops, op{choices[rng.IntN(len(choices))], game, rng.Uint64()})
	}
	return p
}

// play runs the plan on a new database.
func (p plan) play(env environment) outcome {
	if p.on["thresholds"] {
		return p.playLowered(env)
	}
	return p.playHere(env)
}

// playHere is like play, but uses the thresholds of this process.
func (p plan) playHere(env environment) outcome {
	dir, err := scratchDir()
	if err != nil {
		return outcome{plan: p, failure: &failure{"no directory", err.Error()}, trace: []string{""}}
	}
	defer os.RemoveAll(dir)
	s := newSetup(p.seed, p.on, filepath.Join(dir, "db"))
	s.Location = Location{Address: env.address, Name: filepath.Base(dir), Shared: p.on["shared"]}
	w := newWorld(env, newHandover(s))
	w.log("%v, snapshots %+v, cache %+v, %d keys, erasable %t, recorded %t",
		s.Strategies, s.Snapshots, s.Cache, s.Keys, s.Erasable, s.Recorded)

	done := make(chan *failure, 1)
	go func() {
		f := catch(func() { w.run(p.ops) })
		if cleanup := catch(w.discard); f == nil {
			f = cleanup
		}
		done <- f
	}()
	o := outcome{plan: p}
	o.failure = w.await(done, 4*env.waitLimit+time.Duration(len(p.ops))*100*time.Millisecond)
	w.mu.Lock()
	defer w.mu.Unlock()
	o.trace, o.used, o.ops = slices.Clone(w.trace), maps.Clone(w.used), int(w.ops.Load())
	return o
}

// await returns the result of a run, or a failure if no operation or step begins for as long as
// limit. A run that is only slow, as with the lowest thresholds on a busy host, does not fail.
func (w *world) await(done <-chan *failure, limit time.Duration) *failure {
	progress := func() int64 {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.ops.Load() + int64(len(w.trace))
	}
	for {
		before := progress()
		select {
		case f := <-done:
			return f
		case <-time.After(limit):
		}
		if progress() == before {
			return &failure{"the run hangs", allStacks()}
		}
	}
}

func allStacks() string {
	stacks := make([]byte, 1<<20)
	return string(stacks[:runtime.Stack(stacks, true)])
}

// scratchDir creates a directory, if possible on a file system where syncs cost nothing.
func scratchDir() (string, error) {
	if dir, err := os.MkdirTemp("/dev/shm", "savepoint-swarm-"); err == nil {
		return dir, nil
	}
	return os.MkdirTemp("", "savepoint-swarm-")
}

// catch calls fn and returns the failure or the panic that ended it.
func catch(fn func()) (f *failure) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case failure:
			f = &p
		default:
			f = &failure{fmt.Sprint("panic: ", p), string(debug.Stack())}
		}
	}()
	fn()
	return nil
}
