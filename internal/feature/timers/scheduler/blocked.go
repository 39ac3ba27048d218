package scheduler

import (
	"errors"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/watchdog"
)

// This file finds the outages of a running server: the periods in which it is blocked, because it
// cannot store moves. Such an outage begins when the database fails or stalls, and ends when the
// database next accepts a record or a snapshot. While it lasts, the timers that add DB.Downtime do
// not come due. If no player moves either, nothing would end it, so a check stores a snapshot to
// find out.

// slowCommit is how long a commit may take before the server counts as blocked.
const slowCommit = time.Second

// Block begins an outage, unless one is in progress or this process is not a server.
func (u *Uptime) Block() {
	if u.serving.Load() && !u.outages.Blocked() {
		u.outages.Block(u.env.Now)
	}
}

// Hold begins an outage that lasts until Release, whatever the database accepts in the meantime.
func (u *Uptime) Hold() {
	u.holds.Add(1)
	u.Block()
}

// Release undoes one call of Hold.
func (u *Uptime) Release() {
	u.holds.Add(-1)
	u.unblock()
}

// unblock ends the outage in progress, if there is one, and stores it in the background.
func (u *Uptime) unblock() {
	if !u.outages.Blocked() || u.holds.Load() != 0 {
		return
	}
	if ended := u.outages.Unblock(u.env.Now); ended {
		u.storeSoon()
	}
}

// Watch wraps the committer's commit function, so that its results begin and end outages.
func (u *Uptime) Watch(commit func([]engine.Step, []engine.Result) error) func([]engine.Step, []engine.Result) error {
	dog := watchdog.New(slowCommit, func(time.Duration) (again bool) {
		u.Block()
		return false
	})
	return func(steps []engine.Step, results []engine.Result) error {
		if !u.serving.Load() {
			return commit(steps, results)
		}
		dog.Begin()
		err := commit(steps, results)
		_, slow := dog.End()
		failed := err != nil
		grew := false
		for i := range steps {
			if why := results[i].Err; why != nil {
				failed = failed || errors.Is(why, engine.ErrDiskFull) || errors.Is(why, engine.ErrUnavailable)
			} else if err == nil && !grew {
				grew = slices.ContainsFunc(steps[i].Writes, needsSpace)
			}
		}
		switch {
		case grew, slow && !failed:
			u.unblock()
		case failed:
			u.Block()
		}
		return err
	}
}

// needsSpace reports whether a full disk would reject w, as it does a move. Deletions and writes
// that change only a head succeed even then.
func needsSpace(w engine.Write) bool {
	return len(w.Events)+len(w.Snapshots) > 0 && !w.Deleted && !w.Purge && w.TrimTo == 0
}
