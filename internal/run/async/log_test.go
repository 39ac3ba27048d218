package async

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/liap-tui/savepoint/internal/test/long"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// recorder is a log handler that passes each message to the hook before, and then records the line.
type recorder struct {
	slog.Handler
	before func(line string)

	mu    sync.Mutex
	lines []string
}

func (r *recorder) Handle(_ context.Context, rec slog.Record) error {
	r.before(rec.Message)
	r.mu.Lock()
	defer r.mu.Unlock()
	line := rec.Message
	rec.Attrs(func(a slog.Attr) bool { line += " " + a.String(); return true })
	r.lines = append(r.lines, line)
	return nil
}

func newRecorder(before func(string)) *recorder {
	return &recorder{Handler: slog.NewTextHandler(&bytes.Buffer{}, nil), before: before}
}

// TestQueue_BadHandler logs from many goroutines through a handler that randomly panics, calls
// runtime.Goexit or succeeds. The lines that it accepts stay in order. The others are counted, and
// the count is reported to the handler.
func TestQueue_BadHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seed := long.Seed(t)
		r, inHandler := rand.New(rand.NewPCG(seed, 0)), rand.New(rand.NewPCG(seed, 1))
		var failed int64
		h := newRecorder(func(string) {
			switch inHandler.IntN(6) {
			case 0:
				failed++
				panic("in the handler")
			case 1:
				failed++
				runtime.Goexit()
			}
		})
		q, log := NewLog(slog.New(h))
		for i := range 500 {
			log.Info(fmt.Sprintf("%04d", i))
			if r.IntN(10) == 0 {
				synctest.Wait()
			}
		}
		q.Flush(t.Context())
		h.before = func(string) {}
		log.Info("9999")
		q.Flush(t.Context())

		dropped, lost := q.Lost()
		require.Equal(t, failed, lost)
		require.Zero(t, dropped)
		var lines []string
		reported := int64(0)
		for _, l := range h.lines {
			if !strings.Contains(l, "were dropped") {
				lines = append(lines, l)
				continue
			}
			var d, f int64
			_, err := fmt.Sscanf(l[strings.Index(l, "dropped="):], "dropped=%d failed=%d", &d, &f)
			require.NoError(t, err)
			reported += f
		}
		assert.Equal(t, failed, reported, "what the handler was told")
		assert.True(t, slices.IsSorted(lines))
		assert.Less(t, len(lines), 501)
		assert.Equal(t, "9999", lines[len(lines)-1])
	})
}

// TestQueue_BlockedHandler checks that a blocked handler does not block logging, and that Flush
// waits no longer than its limit. Lines beyond maxLines are dropped, which is reported to the
// handler when it resumes.
func TestQueue_BlockedHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		h := newRecorder(func(string) { <-gate })
		q, log := NewLog(slog.New(h))
		log.Info("first")
		synctest.Wait()
		for range maxLines + 7 {
			log.Info("more")
		}
		log.Debug("not enabled")
		q.Flush(t.Context())
		require.Empty(t, h.lines)
		close(gate)
		q.Flush(t.Context())
		require.Len(t, h.lines, 1+1+maxLines)
		require.Contains(t, h.lines[1], "dropped=8 failed=0")
	})
}

// TestQueue_With checks that attributes and groups reach the handler as if it were called directly.
func TestQueue_With(t *testing.T) {
	var want, got bytes.Buffer
	noTime := &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}
	q, queued := NewLog(slog.New(slog.NewTextHandler(&got, noTime)))
	for _, l := range []*slog.Logger{slog.New(slog.NewTextHandler(&want, noTime)), queued} {
		l.With("a", 1).WithGroup("g").With("b", 2).Warn("text", "c", 3)
		l.Debug("not enabled")
		l.Error("last")
	}
	q.Flush(t.Context())
	require.Equal(t, want.String(), got.String())
}

// TestLog_Default checks that without a logger, warnings and errors go to the application's default
// logger, even if that is set later.
func TestLog_Default(t *testing.T) {
	var got bytes.Buffer
	defer slog.SetDefault(slog.Default())
	q, log := NewLog(nil)
	slog.SetDefault(slog.New(slog.NewTextHandler(&got, &slog.HandlerOptions{Level: slog.LevelDebug})))
	log.Info("as always")
	log.With("a", 1).Warn("look at this")
	q.Flush(t.Context())
	assert.NotContains(t, got.String(), "as always")
	assert.Contains(t, got.String(), `level=WARN msg="look at this" a=1`)
	got.Reset()
	slog.SetDefault(slog.New(slog.DiscardHandler))
	log.Error("silenced")
	q.Flush(t.Context())
	assert.Empty(t, got.String())
}
