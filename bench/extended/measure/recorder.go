package measure

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/trace"
	"sync"
	"time"
)

// Recorder saves the last seconds of the runtime trace when an append is slow. The trace shows the
// cause: the committer was in a system call (the disk) or was waiting for the checkpointer or a new
// journal, the garbage collector was running, or runnable goroutines had no CPU.
type Recorder struct {
	prefix string
	flight *trace.FlightRecorder
	kept   sync.WaitGroup

	mu     sync.Mutex
	last   time.Time
	traces map[string][]byte // by path; writing them immediately would keep the disk busy
	err    error
}

// NewRecorder starts to trace the process. The paths of its files begin with prefix.
func NewRecorder(prefix string) (*Recorder, error) {
	if err := os.MkdirAll(filepath.Dir(prefix), 0o755); err != nil {
		return nil, err
	}
	r := &Recorder{prefix: prefix, flight: trace.NewFlightRecorder(trace.FlightRecorderConfig{MinAge: 2 * time.Second, MaxBytes: 32 << 20}), traces: map[string][]byte{}}
	return r, r.flight.Start()
}

// Keep saves a trace in the background. One pause delays many appends, so further calls within the
// next second do nothing.
func (r *Recorder) Keep(took time.Duration) {
	if !r.mu.TryLock() {
		return
	}
	if time.Since(r.last) < time.Second {
		r.mu.Unlock()
		return
	}
	r.kept.Go(func() {
		defer r.mu.Unlock()
		var b bytes.Buffer
		_, err := r.flight.WriteTo(&b)
		r.traces[fmt.Sprintf("%s-%d-%dms.trace", r.prefix, len(r.traces), took.Milliseconds())] = b.Bytes()
		r.last, r.err = time.Now(), errors.Join(r.err, err)
	})
}

// Close stops tracing, and writes the saved traces to their files.
func (r *Recorder) Close() error {
	r.kept.Wait()
	r.flight.Stop()
	for path, b := range r.traces {
		r.err = errors.Join(r.err, os.WriteFile(path, b, 0o644))
	}
	return r.err
}
