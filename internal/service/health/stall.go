package health

import (
	"log/slog"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// A stallLog logs the commits that take so long that Health reports them, whether or not anyone
// asks it in time.
type stallLog struct {
	log     *slog.Logger
	delayed func() int

	mu     sync.Mutex
	timer  *time.Timer // runs only during a commit
	began  time.Time   // of the current commit; zero if there is none
	logged bool        // the current commit has been logged
}

// LogStalls wraps a commit function, which is never called concurrently. It logs a stalled commit
// once when Health begins to report it, and once when it returns. delayed returns the number of
// queued writes with the option Within. The handler of log must not block.
func LogStalls(log *slog.Logger, delayed func() int, commit func([]engine.Step, []engine.Result) error) func([]engine.Step, []engine.Result) error {
	s := &stallLog{log: log, delayed: delayed}
	return func(steps []engine.Step, results []engine.Result) error {
		s.begin()
		defer s.end()
		return commit(steps, results)
	}
}

func (s *stallLog) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began = time.Now()
	if s.timer == nil {
		s.timer = time.AfterFunc(stalled, s.check)
	} else {
		s.timer.Reset(stalled)
	}
}

func (s *stallLog) check() {
	delayed := s.delayed()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.began.IsZero() || s.logged {
		return
	}
	took := time.Since(s.began)
	if s.logged = took >= hangs || (took >= stalled && delayed > 0); !s.logged {
		s.timer.Reset(stalled)
		return
	}
	s.log.Warn("writes are stalled, because a commit has not returned: check the disk, or the server that stores the data",
		"for", took.Round(time.Millisecond), "delayed_writes", delayed)
}

func (s *stallLog) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timer.Stop()
	if s.logged { // It is a warning too, so that a log with the beginning also has the end.
		s.log.Warn("the stalled commit has returned", "lasted", time.Since(s.began).Round(time.Millisecond))
	}
	s.began, s.logged = time.Time{}, false
}
