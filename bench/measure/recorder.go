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

// Recorder keeps the last seconds of the runtime's trace when an append is slow. The trace shows
// who held it: the committer in a call of the system (the disk), waiting for the checkpointer or a
// new journal, the collector, or goroutines that could run and had no processor.
type Recorder struct {
	prefix string
	flight *trace.FlightRecorder
	kept   sync.WaitGroup

	mu     sync.Mutex
	last   time.Time
	traces map[string][]byte // by path: to write them at once would keep the disk busy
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

// Keep keeps a trace, and does not wait for it. One pause holds up many appends, so calls within
// the next second do nothing.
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

// Close ends the tracing, and writes the traces that were kept.
func (r *Recorder) Close() error {
	r.kept.Wait()
	r.flight.Stop()
	for path, b := range r.traces {
		r.err = errors.Join(r.err, os.WriteFile(path, b, 0o644))
	}
	return r.err
}
