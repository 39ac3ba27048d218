// Package anomaly detects machines with unusual write patterns: a phase change that keeps
// repeating, many rejected writes, or a very high write rate. A Watcher observes writes through the
// database's hooks.
package anomaly

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// Options sets the limits above which a machine's behavior is an anomaly. For each limit, 0 selects
// the default and a negative number disables the check.
type Options struct {
	// Loop is the number of times that the same phase change may occur among a machine's last
	// Window phase changes. The default is 3.
	Loop int
	// Window is the number of phase changes remembered for each machine. The default is 10 and the
	// maximum is 100.
	Window int
	// Refused is the number of writes to one machine that may be rejected, for any reason, within
	// Interval. The default is 20.
	Refused int
	// Illegal is the number of writes to one machine that may be rejected within Interval because
	// Kind.Legal does not allow their phase change. The default is 5.
	Illegal int
	// Writes is the number of writes allowed to one machine within Interval. The default is 600.
	Writes int
	// Interval is the period over which writes and rejected writes are counted. When a machine's
	// period has ended, its next write starts a new period. The default is 1 minute.
	Interval time.Duration
	// Machines is the number of machines to track. The most recently written ones are kept. The
	// default is 10,000.
	Machines int
	// Logger receives a warning for each anomaly. By default nothing is logged.
	Logger *slog.Logger
}

const maxWindow = 100

// validate returns an error if the options are invalid.
func (o *Options) validate() error {
	if o.Interval >= 0 && o.Window >= 0 && o.Window <= maxWindow && o.Machines >= 0 {
		return nil
	}
	return fmt.Errorf("anomaly: Options.Interval is %v, Window %d, Machines %d: none may be negative, and Window may be at most %d", o.Interval, o.Window, o.Machines, maxWindow)
}

func (o Options) withDefaults() Options {
	orDefault(&o.Loop, 3)
	orDefault(&o.Window, 10)
	orDefault(&o.Refused, 20)
	orDefault(&o.Illegal, 5)
	orDefault(&o.Writes, 600)
	orDefault(&o.Interval, time.Minute)
	orDefault(&o.Machines, 10_000)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

func orDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// The values of Anomaly.What.
const (
	Loop    = "loop"    // the same phase change occurred more than Options.Loop times
	Refused = "refused" // more than Options.Refused writes were rejected
	Illegal = "illegal" // more than Options.Illegal writes were rejected by Kind.Legal
	Writes  = "writes"  // more than Options.Writes writes
)

// An Anomaly reports that a machine exceeded one of the limits in Options.
type Anomaly struct {
	Kind, ID string
	What     string    // Loop, Refused, Illegal or Writes
	Path     string    // for a loop, the phase change, such as "turn -> scoring"
	Count    int       // the number of occurrences, which exceeds the limit
	Seq      uint64    // the machine's seq at the time
	Time     time.Time // when it was detected
}

func (a Anomaly) String() string {
	return fmt.Sprintf("%s %q at %d: %s %s %s", a.Kind, a.ID, a.Seq, a.What, plural.Count(a.Count, "time"), a.Path)
}

// Stats counts the anomalies detected so far, with one field for each value of Anomaly.What. Every
// field counts anomalies, not writes: Writes, for example, is the number of times that a machine
// exceeded Options.Writes.
type Stats struct{ Loops, Refused, Illegal, Writes int64 }
