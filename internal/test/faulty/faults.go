package faulty

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// ErrDisk is an error to inject that means nothing to the library.
var ErrDisk = errors.New("the disk failed")

// KeepOpen makes Close do nothing, so that the engine outlives its database, as a file does.
func KeepOpen() Fault { return Fault{Close: func() error { return nil }} }

// FailCommits makes each commit return err and store nothing.
func FailCommits(err error) Fault { return Fault{Commit: func(Commit) error { return err }} }

// FailAfterStoring makes each commit store its steps and then return err.
func FailAfterStoring(err error) Fault {
	return Fault{Commit: func(c Commit) error {
		if err := c.Run(); err != nil {
			return err
		}
		return err
	}}
}

// BeforeCommit calls fn before each commit.
func BeforeCommit(fn func()) Fault {
	return Fault{Commit: func(c Commit) error {
		fn()
		return c.Run()
	}}
}

// SlowCommits makes each commit sleep for d first.
func SlowCommits(d time.Duration) Fault { return BeforeCommit(func() { time.Sleep(d) }) }

// Gate makes each commit wait for a receive from gate.
func Gate(gate <-chan struct{}) Fault { return BeforeCommit(func() { <-gate }) }

// NextCommit uses hook for one commit only.
func NextCommit(hook func(Commit) error) Fault {
	var used atomic.Bool
	return Fault{Commit: func(c Commit) error {
		if used.Swap(true) {
			return c.Run()
		}
		return hook(c)
	}}
}

// RejectSteps calls why just before each step would be stored, with Commit.N and the step's index.
// If why returns an error, that becomes the step's result. Later steps of the same commit that
// write the same machines then get a conflict, because they depend on a state that was not stored.
//
// It splits the commit, so faults injected after it see one commit for each step.
func RejectSteps(why func(commit, step int, s engine.Step) error) Fault {
	return Fault{Commit: func(c Commit) error {
		var rejected []string
		for i, s := range c.Steps {
			err := why(c.N, i, s)
			for _, w := range s.Writes {
				if err == nil && slices.Contains(rejected, w.Machine) {
					err = &engine.Conflict{Machine: w.Machine, Want: w.Expect, Have: w.Expect + 1}
				}
			}
			if err == nil {
				one := c
				one.Steps, one.Out = c.Steps[i:i+1], c.Out[i:i+1]
				if err := one.Run(); err != nil {
					return err
				}
				err = c.Out[i].Err
			}
			if err != nil {
				c.Out[i] = engine.Result{Err: err}
				for _, w := range s.Writes {
					rejected = append(rejected, w.Machine)
				}
			}
		}
		return nil
	}}
}

// RejectAllSteps makes err the result of each step.
func RejectAllSteps(err error) Fault {
	return RejectSteps(func(int, int, engine.Step) error { return err })
}

// FailLoads makes each Load return err.
func FailLoads(err error) Fault {
	return Fault{Load: func(Load) (engine.Head, error) { return engine.Head{}, err }}
}

// AfterLoad calls fn when a Load is about to return.
func AfterLoad(fn func(machine string, want engine.LoadRange)) Fault {
	return Fault{Load: func(c Load) (engine.Head, error) {
		h, err := c.Run()
		fn(c.Machine, c.Want)
		return h, err
	}}
}

// ChangeItems lets change modify or drop each item that a Load delivers.
func ChangeItems(change func(machine string, it *engine.Item) (drop bool)) Fault {
	return Fault{Load: func(c Load) (engine.Head, error) {
		yield := c.Yield
		c.Yield = func(it engine.Item) error {
			if change(c.Machine, &it) {
				return nil
			}
			return yield(it)
		}
		return c.Run()
	}}
}

// CorruptHeads makes a successful Load report a corrupt head if why returns an error.
func CorruptHeads(why func(machine string) error) Fault {
	return Fault{Load: func(c Load) (engine.Head, error) {
		h, err := c.Run()
		if err != nil {
			return h, err
		}
		if err := why(c.Machine); err != nil {
			return engine.Head{}, &engine.Damage{Machine: c.Machine, Part: "head", Why: err}
		}
		return h, nil
	}}
}

// BeforeScanned calls fn before each head that a Scan delivers. An error ends the Scan.
func BeforeScanned(fn func() error) Fault {
	return Fault{Scan: func(c Scan) error {
		yield := c.Yield
		c.Yield = func(machine string, h engine.Head) error {
			if err := fn(); err != nil {
				return err
			}
			return yield(machine, h)
		}
		return c.Run()
	}}
}
