// Package cleanup removes from a database's file the bytes that should no longer be readable: text
// that was purged or redacted, and data in the form that it had before a new encryption key.
//
// The file itself records what is left to do, so a restart loses nothing. This package decides when
// that is done, and reports if it cannot be.
package cleanup

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/health"
	"github.com/liap-tui/savepoint/internal/threshold"
	"github.com/liap-tui/savepoint/report"
)

const (
	// deadline is how long erased text may stay in the file.
	deadline = 24 * time.Hour
	// gather is how long a vacuum waits for further erasures. The rest of the deadline is for the
	// vacuum itself, and for further attempts.
	gather = deadline / 2
	// lookEvery is the longest pause between two looks at the file, and the pause after a failure.
	lookEvery = time.Hour
	// resumeAfter is the pause after Interrupt, which ends only if the shutdown was canceled.
	resumeAfter = time.Minute
)

// mostAtClose is the size of the largest content for which Close waits.
var mostAtClose = threshold.New[int64]("cleanup.mostAtClose", 64<<20, 1)

// Env is what a Cleaner needs from its database.
type Env struct {
	File  boltbridge.File
	Tasks *task.Group
	Log   *slog.Logger
	Rate  int64 // limits a vacuum in the background, in bytes per second

	Irreplaceable error                       // why no vacuum of this file can succeed, or nil
	Replaced      func()                      // is called after each vacuum
	Rekey         func(context.Context) error // replaces the older keys with the current one
}

// A Cleaner cleans one file. The methods of a nil Cleaner do nothing.
type Cleaner struct {
	env Env

	mu            sync.Mutex
	interrupt     context.CancelFunc // of the latest round
	encryptFailed error
	vacuumFailed  error
	failedFor     time.Time // the Cleanup.Since to which vacuumFailed applies
	abandoned     bool
}

// New returns a Cleaner for a file that is open for writing.
func New(env Env) *Cleaner { return &Cleaner{env: env, interrupt: func() {}} }

// Start starts the work in the background.
func (c *Cleaner) Start() {
	if c != nil {
		c.env.Tasks.Start(task.Task{Name: "clean the file", Stage: task.BeforeWrites, Run: c.run})
	}
}

func (c *Cleaner) run(ctx context.Context) error {
	encrypted := false
	for ctx.Err() == nil {
		round, cancel := context.WithCancel(ctx)
		c.mu.Lock()
		c.interrupt = cancel
		c.mu.Unlock()
		encrypted = encrypted || c.encrypt(round)
		wait := c.vacuumIfDue(round)
		if round.Err() != nil {
			wait = resumeAfter
		}
		cancel()
		_ = pace.Rest(ctx, wait)
	}
	return nil
}

// encrypt encrypts all data with the current key, if there is one, and reports whether that is done.
func (c *Cleaner) encrypt(ctx context.Context) bool {
	if !c.env.File.Protection().Encrypted {
		return true
	}
	keys, err := c.env.File.Keys()
	if len(keys) > 1 {
		err = c.env.Rekey(ctx)
	} else if err == nil {
		err = c.env.File.EncryptRest(ctx)
	}
	if ctx.Err() != nil {
		return false
	}
	if err != nil {
		c.env.Log.Warn("cannot encrypt the file's older data with the current key; the next attempt is in an hour", "error", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.encryptFailed = err
	return err == nil
}

// vacuumIfDue runs the vacuum if its time has come, and returns when to look again.
func (c *Cleaner) vacuumIfDue(ctx context.Context) time.Duration {
	since := c.env.File.Cleanup().Since
	if since.IsZero() || c.env.Irreplaceable != nil {
		return lookEvery
	}
	// A time in the future was taken from a clock that was wrong, and says nothing about the age.
	if age := time.Since(since); age >= 0 && age < gather {
		return min(gather-age, lookEvery)
	}
	if err := c.vacuum(ctx, c.env.Rate); err != nil && ctx.Err() == nil {
		c.env.Log.Warn("erased data is still in the file, because a vacuum has failed; the next attempt is in an hour", "error", err)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.vacuumFailed, c.failedFor = err, since
	}
	return lookEvery
}

func (c *Cleaner) vacuum(ctx context.Context, rate int64) error {
	replaced, err := c.env.File.VacuumIfOwed(ctx, rate)
	if replaced {
		c.env.Replaced()
	}
	return err
}

// Interrupt cancels the work in progress. A shutdown calls it first, so that an unfinished vacuum
// has been removed by the time that players wait.
func (c *Cleaner) Interrupt() {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.interrupt()
	}
}

// Abandon makes Finish do nothing. It is for a file that is about to be moved or replaced.
func (c *Cleaner) Abandon() {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.abandoned = true
	}
}

// Finish cleans a small file whose last write has been stored. It leaves half of ctx's time for
// closing the file. Whatever it does not finish is left to the next process.
func (c *Cleaner) Finish(ctx context.Context) {
	if c == nil {
		return
	}
	c.mu.Lock()
	abandoned := c.abandoned
	c.mu.Unlock()
	file := c.env.File
	if left := file.Cleanup(); abandoned || (left.Since.IsZero() && !left.Plaintext) || file.Content() > mostAtClose {
		return
	}
	if end, limited := ctx.Deadline(); limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(end)/2)
		defer cancel()
	}
	err := file.EncryptRest(ctx)
	if err == nil && !file.Cleanup().Since.IsZero() {
		if err = c.env.Irreplaceable; err == nil {
			err = c.vacuum(ctx, 0)
		}
	}
	if err != nil && file.Stopped() == nil {
		c.env.Log.Warn("erased or unencrypted data is still in the closed file; the next start tries again to remove it", "error", err)
	}
}

// Reasons returns the Cleaner's part of the database's health.
func (c *Cleaner) Reasons() (all []report.HealthReason) {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.encryptFailed != nil {
		all = health.Unencrypted(c.encryptFailed)
	}
	since := c.env.File.Cleanup().Since
	var because string
	switch {
	case since.IsZero():
		return all
	case c.env.Irreplaceable != nil:
		because = fmt.Sprint("no vacuum can run: ", c.env.Irreplaceable)
	case since.Equal(c.failedFor):
		because = fmt.Sprint("a vacuum has failed: ", c.vacuumFailed)
	case time.Since(since) > deadline:
		because = "no vacuum has finished: keep the server running until one has"
	default:
		return all
	}
	return append(all, health.Unvacuumed(since, because)...)
}
