package health

import (
	"log/slog"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/watchdog"
)

// LogStalls wraps a commit function, which is never called concurrently. It logs a stalled commit
// once when Health begins to report it, and once when it returns. delayed returns the number of
// queued writes with the option Within. The handler of log must not block.
func LogStalls(log *slog.Logger, delayed func() int, commit func([]engine.Step, []engine.Result) error) func([]engine.Step, []engine.Result) error {
	dog := watchdog.New(stalled, func(took time.Duration) (again bool) {
		n := delayed()
		if took < hangs && n == 0 {
			return true
		}
		log.Warn("writes are stalled, because a commit has not returned: check the disk, or the server that stores the data",
			"for", took.Round(time.Millisecond), "delayed_writes", n)
		return false
	})
	return func(steps []engine.Step, results []engine.Result) error {
		dog.Begin()
		err := commit(steps, results)
		if took, logged := dog.End(); logged { // A log with the beginning must also have the end.
			log.Warn("the stalled commit has returned", "lasted", took.Round(time.Millisecond))
		}
		return err
	}
}
